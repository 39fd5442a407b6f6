// Until its input ends: queries the series of a cluster with node-redis and ioredis, and compares with a standalone server's
// answers. The first port is that server's.
'use strict';

const assert = require('assert');
const Redis = require('ioredis');
const { createClient, createCluster } = require('redis');
const { run } = require('./common');

const FILTER = 'kind=fixed';

function answers(client) {
  return Promise.all([
    client.ts.queryIndex(FILTER),
    client.ts.mGetWithLabels(FILTER),
    client.ts.mRange('-', '+', FILTER, { AGGREGATION: { type: 'AVG', timeBucket: 50 } }),
    client.ts.mRevRange('-', '+', FILTER, { COUNT: 2 }),
    client.ts.mRangeGroupBy('-', '+', FILTER, { label: 'room', REDUCE: 'SUM' }),
    client.ts.range('s:1', '-', '+'),
  ]);
}

run(async ({ ports: [modelPort, port] }) => {
  const host = '127.0.0.1';
  const wanted = await answers(await createClient({ socket: { host, port: modelPort } }).connect());
  assert(wanted[0].length > 0);
  // After SMIGRATED, node-redis 6.3 may send a command without keys to a connection that it has closed itself.
  const defaults = { maintNotifications: 'disabled' };
  const cluster = createCluster({ rootNodes: [{ socket: { host, port } }], defaults });
  await cluster.connect();
  const ioredis = new Redis.Cluster([{ host, port }]);
  let goesOn = true;
  process.stdin.on('end', () => { goesOn = false; }).resume();
  for (let round = 0; goesOn; round++) {
    assert.deepStrictEqual(await answers(cluster), wanted);
    assert.deepStrictEqual(await ioredis.call('TS.QUERYINDEX', FILTER), wanted[0]);
    if (round === 0) console.log('running');
    await new Promise((resolve) => setTimeout(resolve, 20));
  }
});
