// node-redis, ioredis and BullMQ with default settings for test_planned_load.py. They work until the input ends, and print reports.
const { setTimeout: sleep } = require('timers/promises');
const { Queue, Worker } = require('bullmq');
const IoRedis = require('ioredis');
const { createClient } = require('redis');

const connection = { host: '127.0.0.1', port: Number(process.argv[2]), db: 1 };
const url = `redis://127.0.0.1:${connection.port}/1`;
let isOver = false;
process.stdin.on('end', () => { isOver = true; }).resume();

// `prepare` returns the requests of a round, each of which yields the round's number. It calls `receive` with each message or job.
async function run(client, prepare) {
  const report = { client, errors: [], rounds: 0, longest_ms: 0, slow: [] };
  const fail = error => report.errors.push(String(error));
  const received = [];
  const requests = await prepare(fail, number => received.push(Number(number)));
  while (!isOver) {
    const round = ++report.rounds;
    for (const request of requests) {
      const began = Date.now();
      await request(round).then(reply => Number(reply) === round || fail(`${reply} instead of ${round}`), fail);
      const took = Date.now() - began;
      if (round === 1) continue;  // The library is still loading and connecting.
      report.longest_ms = Math.max(report.longest_ms, took);
      if (took > 150) report.slow.push([Date.now() / 1000, took]);
    }
    if (round === 1) console.log('ready');
    await sleep(5);
  }
  for (let i = 0; i < 600 && received.length < report.rounds; i++) await sleep(50);
  if (received.length !== report.rounds || new Set(received).size !== report.rounds) fail(`received ${received.length}`);
  return report;
}

Promise.all([
  run('node-redis', async (fail, receive) => {
    const [client, subscriber] = await Promise.all([0, 1].map(() => createClient({ url }).on('error', fail).connect()));
    await subscriber.sSubscribe('node', receive);
    return [() => client.watch('node').then(() => client.multi().incr('node').exec()), () => client.get('node'),
      round => client.sPublish('node', String(round)).then(() => round)];
  }),
  run('ioredis', async (fail, receive) => {
    const [client, subscriber] = [0, 1].map(() => new IoRedis(url).on('error', fail).on('close', () => fail('closed')));
    await subscriber.on('message', (_, text) => receive(text)).subscribe('io');
    return [() => client.incr('io'), round => client.publish('io', round).then(() => round)];
  }),
  run('BullMQ', async (fail, receive) => {
    const queue = new Queue('jobs', { connection }).on('error', fail);
    new Worker('jobs', async job => receive(job.name), { connection }).on('error', fail);
    return [round => queue.add(String(round), {}).then(job => job.id)];
  }),
]).then(reports => process.stdout.write(JSON.stringify(reports) + '\n', () => process.exit()));
