"""Tests Python's grpcio against one member. outside_clients_test.cc starts both."""

import argparse
import os
import queue
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path

import grpc

API = Path(__file__).resolve().parents[3] / "api"
with tempfile.TemporaryDirectory() as generated:
    protos = [f"etcd/{name}.proto" for name in ("kv", "rpc", "health", "lock")]
    subprocess.run(["protoc", f"--python_out={generated}", *protos], cwd=API, check=True)
    # Without this file, an installed package `etcd` would win, whatever the order of the path.
    Path(generated, "etcd/__init__.py").touch()
    sys.path.insert(0, generated)
    from etcd import health_pb2 as health, lock_pb2 as lock, rpc_pb2 as rpc

parser = argparse.ArgumentParser(description=__doc__)
for flag in ("--endpoint", "--cacert", "--cert", "--key"):
    parser.add_argument(flag)
parser.add_argument("tests", nargs="*")
FLAGS = parser.parse_args()
Code = grpc.StatusCode


def connect():
    address = FLAGS.endpoint.split("://")[-1]
    options = [("grpc.enable_http_proxy", 0)]
    if not FLAGS.cacert:
        return grpc.insecure_channel(address, options)
    files = [Path(name).read_bytes() for name in (FLAGS.cacert, FLAGS.key, FLAGS.cert)]
    return grpc.secure_channel(address, grpc.ssl_channel_credentials(*files), options)


class GrpcioTest(unittest.TestCase):
    def setUp(self):
        self.channel = self.enterContext(connect())
        self.key = self.id().encode()

    def method(self, path, response, kind="unary_unary"):
        return getattr(self.channel, kind)(path, lambda m: m.SerializeToString(), response.FromString)

    def put(self, value, **call_options):
        call = self.method("/etcdserverpb.KV/Put", rpc.PutResponse)
        call(rpc.PutRequest(key=self.key, value=value), **call_options)

    def get(self, revision=0, **call_options):
        call = self.method("/etcdserverpb.KV/Range", rpc.RangeResponse)
        request = rpc.RangeRequest(key=self.key, revision=revision, serializable=True)
        response, self.last_call = call.with_call(request, **call_options)
        return response.kvs[0].value

    def grant(self):
        call = self.method("/etcdserverpb.Lease/LeaseGrant", rpc.LeaseGrantResponse)
        return call(rpc.LeaseGrantRequest(TTL=600)).ID

    def stream(self, path, response, **call_options):
        """Returns a queue for the requests, which None ends, and an iterator over the responses."""
        requests = queue.SimpleQueue()
        self.addCleanup(requests.put, None)
        return requests, self.method(path, response, "stream_stream")(iter(requests.get, None), **call_options)

    def watch(self, **call_options):
        """Watches all keys that start with this test's key. Returns the call and its events."""
        requests, call = self.stream("/etcdserverpb.Watch/Watch", rpc.WatchResponse, **call_options)
        requests.put(rpc.WatchRequest(create_request={"key": self.key, "range_end": self.key + b"~"}))
        self.assertTrue(next(call).created)
        return call, (event for response in call for event in response.events)

    def fails(self, code, function, *args, **call_options):
        with self.assertRaises(grpc.RpcError) as caught:
            function(*args, **call_options)
        self.assertEqual(caught.exception.code(), code, caught.exception.details())
        return caught.exception.details()

    def lock(self, **call_options):
        call = self.method("/v3lockpb.Lock/Lock", lock.LockResponse)
        return call.future(lock.LockRequest(name=self.key, lease=self.grant()), **call_options)

    def test_small_and_large_values_are_read_and_watched(self):
        _, events = self.watch()
        for value in (b"", b"v", os.urandom(1 << 20)):
            self.put(value)
            self.assertEqual(self.get(), value)
            self.assertEqual(next(events).kv.value, value)

    def test_gzip(self):
        _, events = self.watch(compression=grpc.Compression.Gzip)
        value = os.urandom(1 << 19).hex().encode()
        self.put(value, compression=grpc.Compression.Gzip)
        self.assertEqual(self.get(compression=grpc.Compression.Gzip), value)
        self.assertEqual(next(events).kv.value, value)

    def test_keep_alives_are_answered_one_by_one_until_the_client_ends(self):
        lease = self.grant()
        requests, call = self.stream("/etcdserverpb.Lease/LeaseKeepAlive", rpc.LeaseKeepAliveResponse)
        for _ in range(3):
            requests.put(rpc.LeaseKeepAliveRequest(ID=lease))
            response = next(call)
            self.assertEqual((response.ID, response.TTL), (lease, 600))
        requests.put(None)
        self.assertEqual(list(call), [])

    def test_errors_have_their_codes_and_messages(self):
        self.assertEqual(self.fails(Code.OUT_OF_RANGE, self.get, revision=10**9),
                         "etcdserver: mvcc: required revision is a future revision")
        self.assertEqual(self.fails(Code.INVALID_ARGUMENT, self.put, bytes(1700_000)),
                         "etcdserver: request is too large")
        self.fails(Code.RESOURCE_EXHAUSTED, self.put, bytes(3 << 20))
        unknown = self.method("/etcdserverpb.KV/Unknown", rpc.PutResponse)
        self.fails(Code.UNIMPLEMENTED, unknown, rpc.PutRequest())
        self.put(b"the connection goes on")

    def test_metadata_goes_both_ways_along_with_binary_values(self):
        binary = [(f"trace-{size}-bin", bytes(range(size))) for size in (0, 1, 2, 3, 256)]
        self.put(b"v", metadata=binary)
        self.assertEqual(self.get(metadata=[*binary, ("holdfast-max-age-ms", "600000")]), b"v")
        self.assertEqual(dict(self.last_call.trailing_metadata())["holdfast-proof"], "proven")
        self.fails(Code.INVALID_ARGUMENT, self.get, metadata=[*binary, ("holdfast-max-age-ms", "x")])

    def test_a_deadline_ends_a_call_that_waits(self):
        self.lock(timeout=3600).result()
        self.fails(Code.DEADLINE_EXCEEDED, self.lock(timeout=0.2).result)
        self.put(b"the connection goes on")

    def test_the_server_notices_a_cancelled_call(self):
        self.lock().result()
        _, events = self.watch()
        waiter = self.lock()
        queued = next(events)
        waiter.cancel()
        left = next(events)
        self.assertEqual((left.type, left.kv.key), (left.DELETE, queued.kv.key))

    def test_a_cancelled_stream_leaves_its_neighbour_alone(self):
        cancelled, _ = self.watch()
        _, events = self.watch()
        cancelled.cancel()
        self.put(b"v")
        self.assertEqual(next(events).kv.value, b"v")

    def test_health(self):
        request, response = health.HealthCheckRequest, health.HealthCheckResponse
        check = self.method("/grpc.health.v1.Health/Check", response)
        self.assertEqual(check(request()).status, response.SERVING)
        self.fails(Code.NOT_FOUND, check, request(service="unknown"))
        watch = self.method("/grpc.health.v1.Health/Watch", response, "unary_stream")
        self.assertEqual(next(watch(request())).status, response.SERVING)


if __name__ == "__main__":
    unittest.main(argv=[sys.argv[0], *FLAGS.tests], verbosity=2)
