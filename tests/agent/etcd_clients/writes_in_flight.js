// Makes several writes at once with npm's etcd3, and prints the name of each one's error. It then
// keeps reading /config/limit, and exits if a read fails. etcd_clients_test.py starts it.
//
// usage: writes_in_flight.js MODULE HOST:PORT WRITES
'use strict';

const { setTimeout: sleep } = require('node:timers/promises');

const [modulePath, hosts, writes] = process.argv.slice(2);
const { Etcd3 } = require(modulePath);
const client = new Etcd3({ hosts });

async function main() {
  await Promise.all(Array.from({ length: Number(writes) }, (_, number) => client
    .put(`/seen/${number}`).value('x').exec().catch((error) => console.log(error.constructor.name))));
  for (; ; await sleep(250)) console.log('read', await client.get('/config/limit').string());
}

main();
