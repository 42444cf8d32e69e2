// The Node service of the drill june-12. It uses an agent with etcd3's default settings.
//
// arguments: FOLDER_OF_ETCD3 PORT
// Reads each key that is named on standard input, and prints "ok MOD_REVISION AGE_MS PROOF
// CONSISTENCY" or an error (see june_12_agent.h). Meanwhile it writes a status key every two
// seconds. For an empty line, it prints how many of those writes have succeeded and failed.
'use strict';

const { createRequire } = require('node:module');
const process = require('node:process');
const { createInterface } = require('node:readline');
const { setInterval } = require('node:timers');

const WRITE_PERIOD_MS = 2000;

const [folder, port] = process.argv.slice(-2);
const load = createRequire(`${folder}/package.json`);
/** @type {typeof import('etcd3')} */
const { Etcd3 } = load(folder);
/** @type {typeof import('@grpc/grpc-js')} */
const { InterceptingCall, Metadata } = load('@grpc/grpc-js');

let trailers = new Metadata();

/**
 * Saves the trailers of each read, which get() would drop. The call itself is not changed.
 * @type {import('@grpc/grpc-js').Interceptor}
 */
const keepTrailers = (options, nextCall) => new InterceptingCall(nextCall(options), {
  start: (metadata, _, start) => start(metadata, {
    onReceiveStatus: (status, next) => {
      if (options.method_definition.path.endsWith('/Range')) trailers = status.metadata;
      next(status);
    },
  }),
});

/** @returns {Promise<void>} */
async function main() {
  const client = new Etcd3({
    hosts: `127.0.0.1:${port}`,
    defaultCallOptions: { interceptors: [keepTrailers] },
  });
  let succeeded = 0;
  let failed = 0;
  const write = () => client.put('/status/node').value('up').exec()
    .then(() => ++succeeded, () => ++failed);
  setInterval(write, WRITE_PERIOD_MS).unref();
  for await (const key of createInterface({ input: process.stdin })) {
    if (key === '') {
      process.stdout.write(`${succeeded} writes succeeded, and ${failed} failed\n`);
      continue;
    }
    let output;
    try {
      const { kvs } = await client.get(key).exec();
      const fields = ['age-ms', 'proof', 'consistency'].map(
        (name) => trailers.get(`holdfast-${name}`)[0] || '-');
      output = `ok ${kvs[0].mod_revision} ${fields.join(' ')}`;
    } catch (error) {
      output = String(error).replace(/\s+/g, ' ');
    }
    process.stdout.write(`${output}\n`);
  }
  client.close();
}

main();
