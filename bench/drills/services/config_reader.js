// The Node service of the drill june-12: etcd3 with its defaults, pointed at an agent.
//
// arguments: FOLDER_OF_ETCD3 PORT
// Reads each key that is named on standard input, and answers as june_12_agent.h says.
'use strict';

const { createRequire } = require('node:module');
const process = require('node:process');
const { createInterface } = require('node:readline');

const [folder, port] = process.argv.slice(-2);
const load = createRequire(`${folder}/package.json`);
/** @type {typeof import('etcd3')} */
const { Etcd3 } = load(folder);
/** @type {typeof import('@grpc/grpc-js')} */
const { InterceptingCall, Metadata } = load('@grpc/grpc-js');

let trailers = new Metadata();

/**
 * Changes nothing of a call; get() would drop its trailers.
 * @type {import('@grpc/grpc-js').Interceptor}
 */
const keepTrailers = (options, nextCall) => new InterceptingCall(nextCall(options), {
  start: (metadata, _, start) => start(metadata, {
    onReceiveStatus: (status, next) => {
      trailers = status.metadata;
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
  for await (const key of createInterface({ input: process.stdin })) {
    let answer;
    try {
      const { kvs } = await client.get(key).exec();
      const marks = ['age-ms', 'proof', 'consistency'].map(
        (name) => trailers.get(`holdfast-${name}`)[0] || '-');
      answer = `ok ${kvs[0].mod_revision} ${marks.join(' ')}`;
    } catch (error) {
      answer = String(error).replace(/\s+/g, ' ');
    }
    process.stdout.write(`${answer}\n`);
  }
  client.close();
}

main();
