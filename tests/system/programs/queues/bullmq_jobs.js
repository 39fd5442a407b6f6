// BullMQ for test_job_queues.py: a worker with the argument "work", else a producer.
const fs = require('fs');
const readline = require('readline');
const { Queue, Worker } = require('bullmq');

const url = new URL(process.env.REDIS_URL);
const connection = { host: url.hostname, port: Number(url.port), db: Number(url.pathname.slice(1)) };
const queueName = url.searchParams.get('queue') ?? 'jobs';
const retention = url.searchParams.has('keep') ? { removeOnComplete: { count: Number(url.searchParams.get('keep')) } } : {};

async function produce() {
  const queue = new Queue(queueName, { connection }).on('error', console.error);
  for await (const name of readline.createInterface({ input: process.stdin })) {
    await queue.add(name, {}, { priority: name % 2 }).then(() => fs.writeFileSync(`acknowledged/${name}`, ''), console.error);
    fs.writeFileSync(`tried/${name}`, '');
  }
}

if (process.argv[2] === 'work') {
  new Worker(queueName, async job => fs.writeFileSync(`done/${job.name}`, ''), { connection, ...retention })
    .on('error', console.error);
} else {
  produce();
}
