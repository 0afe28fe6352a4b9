// A producer and a worker with node-redis that outlast the loss of a node.
// docs/how-to/applications.md explains the program.
'use strict';
const { randomUUID } = require('node:crypto');
const { setTimeout: sleep } = require('node:timers/promises');
const { createClient, ErrorReply } = require('redis');

const GROUP = 'workers';
const CLAIM_AFTER_MS = 5000; // must be longer than the work on one batch
const PATIENCE_MS = 60_000; // must be shorter than the 100 s for which a stream knows an IDMP token
// The errors that say "not done", and INDOUBT, which says "unknown".
const PASSING = /^(CLUSTERDOWN|TRYAGAIN|OVERLOADED|NOSPACE|INDOUBT) /;

const [addrs = '', stream, mode, argument] = process.argv.slice(2);
const nodes = addrs.split(','); // the first is in use
let client = null;
let abort = () => {}; // ends the current attempt with an error
let stopping = false;

function connect() {
  client = createClient({
    url: `redis://${nodes[0]}`,
    password: process.env.REDISCLI_AUTH,
    socket: { connectTimeout: 2000, reconnectStrategy: () => new Error('the node is gone') },
  });
  // Unless it is closed within this handler, the client dials the same node again.
  client.on('error', (err) => { abort(err); disconnect(); });
  return client.connect();
}

function disconnect() {
  if (client?.isOpen) client.disconnect();
  client = null;
}

// attempt calls send once. The library has no read timeout, so a timer stands in for one.
async function attempt(send) {
  const aborted = new Promise((_, reject) => { abort = reject; });
  const timer = setTimeout(abort, 20_000, new Error('no reply'));
  try {
    if (!client) await Promise.race([aborted, connect()]);
    return await Promise.race([aborted, send(client)]);
  } finally {
    clearTimeout(timer);
  }
}

// repeat calls send with one node after the other until one answers.
// The command must be harmless if it is done twice.
async function repeat(send) {
  for (const deadline = performance.now() + PATIENCE_MS; ; await sleep(200)) {
    try {
      return await attempt(send);
    } catch (err) {
      if ((err instanceof ErrorReply && !PASSING.test(err.message)) || performance.now() > deadline) throw err;
      console.error('repeating after:', err.message);
      disconnect();
      nodes.push(nodes.shift());
    }
  }
}

// produce adds the jobs 1 to count. With IDMP, the server adds a repeated job only once.
async function produce(count) {
  const producer = randomUUID();
  let n = 0;
  while (n < count && !stopping) {
    const job = String(++n);
    await repeat((c) => c.sendCommand(['XADD', stream, 'IDMP', producer, job, '*', 'job', job]));
  }
  console.log(`produced ${n}`);
}

// work takes abandoned jobs and new ones in turn. After a signal it finishes the jobs that it holds.
async function work(name) {
  await repeat((c) => c.xGroupCreate(stream, GROUP, '0', { MKSTREAM: true })).catch((err) => {
    if (!err.message.startsWith('BUSYGROUP')) throw err;
  });
  let cursor = '0-0';
  while (!stopping) {
    const claimed = await repeat((c) => c.xAutoClaim(stream, GROUP, name, CLAIM_AFTER_MS, cursor, { COUNT: 16 }));
    cursor = claimed.nextId;
    const read = await repeat((c) => c.xReadGroup(GROUP, name, { key: stream, id: '>' }, { COUNT: 16, BLOCK: 1000 }));
    for (const { id, message } of [...claimed.messages, ...(read?.[0].messages ?? [])]) {
      console.log(`job ${message.job}`); // the work; it comes before XACK, so that a crash loses no job
      await repeat((c) => c.xAck(stream, GROUP, id));
    }
  }
}

async function main() {
  for (const signal of ['SIGTERM', 'SIGINT']) process.on(signal, () => { stopping = true; });
  if (mode === 'produce' && argument) return produce(Number(argument));
  if (mode === 'work' && argument) return work(argument);
  throw new Error('usage: jobs.js HOST:PORT,... STREAM produce COUNT | work NAME');
}

main().catch((err) => {
  console.error(err.message);
  process.exitCode = 1;
}).finally(disconnect);
