// Usage: node ioredis_appender.js PORT KEY...
// Appends to lists with ioredis in its standalone mode until standard input ends. Prints a line of JSON for each append:
// [key, began, ended, value, error]. Times are seconds of the monotonic clock.
'use strict';

const Redis = require('ioredis');

const now = () => Number(process.hrtime.bigint()) / 1e9;

async function main() {
  const [port, ...keys] = process.argv.slice(2);
  const client = new Redis({ host: '127.0.0.1', port: Number(port) });
  let isOver = false;
  process.stdin.on('end', () => { isOver = true; }).resume();
  for (let round = 0; !isOver; round++) {
    await Promise.all(keys.map(async (key) => {
      const value = `js-${round}`;
      const began = now();
      const error = await client.rpush(key, value).then(() => null, (failure) => failure.message);
      console.log(JSON.stringify([key, began, now(), value, error]));
    }));
    await new Promise((resolve) => setTimeout(resolve, 20));
  }
  await client.quit();
}

main().catch((error) => {
  console.error(error);
  process.exit(1);
});
