// Counts on the primary that sentinels name, whichever that is, until the key `stop` is there. Prints how often it did.
// usage: node sentinel_counter.js ioredis|iovalkey|node-redis NAME PORT...
'use strict';

const [library, name, ...ports] = process.argv.slice(2);
const sentinels = ports.map((port) => ({ host: '127.0.0.1', port: Number(port) }));

async function open() {
  if (library !== 'node-redis') {
    const Client = require(library);
    const client = new Client({ sentinels, name, maxRetriesPerRequest: null });
    client.on('error', () => {}); // It connects again by itself.
    return client;
  }
  const { createSentinel } = require('@redis/client');
  const client = createSentinel({ name, sentinelRootNodes: sentinels, maxCommandRediscovers: 1000 });
  client.on('error', () => {});
  return client.connect();
}

async function main() {
  const client = await open();
  const key = `count:${library}`;
  let count = 0;
  while ((await client.get('stop').catch(() => null)) === null) {
    try {
      await client.incr(key);
      count += 1;
      if (count === 20) console.log('counting');
    } catch (error) {
      await new Promise((resolve) => setTimeout(resolve, 20));
    }
  }
  console.log(count);
  process.exit(0);
}

main();
