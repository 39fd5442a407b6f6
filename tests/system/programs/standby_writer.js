// Writes keys of many slots for a minute, and ignores every error, as an application that outlasts a switchover would.
// usage: node standby_writer.js ioredis|node-redis cluster|plain PORT
'use strict';

const [library, mode, port] = process.argv.slice(2);
const seed = { host: '127.0.0.1', port: Number(port) };

async function open() {
  if (library === 'ioredis') {
    const Redis = require('ioredis');
    return (mode === 'cluster' ? new Redis.Cluster([seed]) : new Redis(seed)).on('error', () => {});
  }
  const { createClient, createCluster } = require('@redis/client');
  const client = mode === 'cluster' ? createCluster({ rootNodes: [{ socket: seed }] }) : createClient({ socket: seed });
  return client.on('error', () => {}).connect();
}

async function main() {
  const client = await open();
  for (let n = 0, end = Date.now() + 60000; Date.now() < end; n += 1) {
    await client.incr(`${library}:${mode}:${n % 10}`).catch(() => {});
    await new Promise((resolve) => setTimeout(resolve, 20));
  }
  process.exit(0);
}

main();
