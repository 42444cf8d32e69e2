// Prints the value of a key as Node's etcd3 reads it. reads_test.py starts this script.
// usage: node_reader.js MODULE HOST:PORT KEY
'use strict';

const [modulePath, hosts, key] = process.argv.slice(2);
const { Etcd3 } = require(modulePath);

const client = new Etcd3({ hosts, grpcOptions: { 'grpc.enable_http_proxy': 0 } });
client.get(key).string().then(console.log).finally(() => client.close());
