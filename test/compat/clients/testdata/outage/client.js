// A producer or a consumer with node-redis. outage_clients_test.go describes the arguments and the output.
'use strict';
const { createCluster } = require('redis');
const { setTimeout: sleep } = require('timers/promises');

const [, options, role, key, ...addrs] = process.argv.slice(2);
const PAUSE = 200, BLOCK = 10_000; // ms
const report = (err) => console.log(`error: ${err}`);

async function connect() {
  const defaults = { password: process.env.REDISCLI_AUTH };
  if (options === 'tuned') {
    defaults.socket = { reconnectStrategy: () => new Error('gone') };
    addrs.push(addrs.shift()); // createCluster gives up if its first root node refuses the connection
  }
  const client = createCluster({ rootNodes: addrs.map((addr) => ({ url: `redis://${addr}` })), defaults });
  client.on('error', report); // without a listener, the process ends
  await client.connect();
  return client;
}

async function produce(client, n) {
  await client.xAdd(key, '*', { v: `${n}` });
  console.log(`${n}`);
  await sleep(PAUSE);
}

async function consume(client) {
  const streams = await client.xReadGroup('workers', 'worker', { key, id: '>' }, { BLOCK });
  for (const { id, message } of streams?.[0].messages ?? []) {
    console.log(message.v);
    await client.xAck(key, 'workers', id);
  }
}

async function main() {
  const step = role === 'produce' ? produce : consume;
  let client = null;
  for (let n = 0; ; n++) {
    try {
      client ??= await connect();
      await step(client, n);
    } catch (err) {
      report(err);
      if (options === 'tuned') {
        client?.disconnect().catch(report);
        client = null;
      }
      await sleep(PAUSE);
    }
  }
}

main();
