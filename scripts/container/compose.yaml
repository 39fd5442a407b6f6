# A cluster of three primaries with a replica each. The nodes form it by themselves.
#
#   export DUNLIN_PASSWORD=...
#   docker compose -f scripts/container/compose.yaml up --build --wait
#   docker compose -f scripts/container/compose.yaml exec node1 dunlin-cli -c set greeting hello
#
# Clients join the network `dunlin_default` and connect to dunlin:6379. No port is published: redirections name the addresses of
# the containers.
name: dunlin

x-node: &node
  image: dunlin
  pull_policy: never
  command: [
    --cluster-enabled, "yes",
    --cluster-seeds, dunlin,
    --cluster-bootstrap-expect, "6",
    --cluster-bootstrap-replicas, "1",
    --cluster-node-timeout, "5000",
    --appendonly, "yes",
    --shutdown-on-sigterm, failover,
    --metrics-port, "9121",
    --requirepass, "${DUNLIN_PASSWORD:?set it to the password of the cluster}",
    --masterauth, "${DUNLIN_PASSWORD}",
  ]
  environment:
    DUNLINCLI_AUTH: ${DUNLIN_PASSWORD}
  networks:
    default:
      aliases: [dunlin]
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  restart: unless-stopped
  stop_grace_period: 1m

services:
  node1:
    <<: *node
    build: {context: ../.., dockerfile: scripts/container/Containerfile}
    volumes: ["node1:/data"]
  node2: {<<: *node, volumes: ["node2:/data"]}
  node3: {<<: *node, volumes: ["node3:/data"]}
  node4: {<<: *node, volumes: ["node4:/data"]}
  node5: {<<: *node, volumes: ["node5:/data"]}
  node6: {<<: *node, volumes: ["node6:/data"]}

volumes: {node1: {}, node2: {}, node3: {}, node4: {}, node5: {}, node6: {}}
