apiVersion: v2
name: dunlin
description: A sharded in-memory data server that speaks the Redis protocol
type: application
version: 0.10.0
appVersion: 0.10.0
kubeVersion: ">=1.27.0-0"
