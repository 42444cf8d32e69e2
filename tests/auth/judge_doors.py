"""Calls real members over every protocol. This module checks no results."""

import contextlib
import http.client
import importlib
import json
import os
import queue
import subprocess
import sys
import tempfile

import grpc
from google.protobuf import json_format, symbol_database

from harness.members import FAST_HASHES, Cluster, Member
from harness.waiting import PATIENCE

# While calls fail at once, only gRPC's backup poller drives a reconnection. At its default of 5 s
# per step, that takes 15 s of the 20 s after which gRPC gives up and starts again.
os.environ.setdefault("GRPC_CLIENT_CHANNEL_BACKUP_POLL_INTERVAL_MS", "50")

PROTOS = ("etcd/kv", "etcd/rpc", "etcd/auth", "holdfast/client", "holdfast/exchange")
PATHS = {"Range": "kv/range", "Put": "kv/put", "DeleteRange": "kv/deleterange", "Txn": "kv/txn", "Watch": "watch",
         "LeaseGrant": "lease/grant", "LeaseRevoke": "lease/revoke", "LeaseTimeToLive": "lease/timetolive",
         "LeaseKeepAlive": "lease/keepalive", "LeaseLeases": "lease/leases", "Authenticate": "auth/authenticate"}
BATCH_FIELDS = {"Range": "range", "Put": "put", "DeleteRange": "delete_range", "Txn": "txn"}
METHODS = {}


def load_api(api):
    """Compiles the .proto files in the directory `api`, and fills METHODS."""
    with tempfile.TemporaryDirectory() as generated:
        subprocess.run(["protoc", f"-I{api}", f"--python_out={generated}", *api.glob("*/*.proto")], check=True)
        # Without __init__.py, an installed module of the same name would take precedence.
        for package in ("etcd", "holdfast"):
            open(f"{generated}/{package}/__init__.py", "x").close()
        sys.path.insert(0, generated)
        for proto in PROTOS:
            module = importlib.import_module(proto.replace("/", ".") + "_pb2")
            for service in module.DESCRIPTOR.services_by_name.values():
                METHODS.update(service.methods_by_name)


def request_of(method, **fields):
    return symbol_database.Default().GetSymbol(METHODS[method].input_type.full_name)(**fields)


def response_type(method):
    return symbol_database.Default().GetSymbol(METHODS[method].output_type.full_name)


class Refusal(Exception):
    """A failed call, with the server's error message."""


@contextlib.contextmanager
def refusals():
    try:
        yield
    except grpc.RpcError as error:
        raise Refusal(error.details()) from None


class GrpcMember(Member):
    """A member with a gRPC channel, which connects on the first call."""

    def __init__(self, test, name):
        super().__init__(test, name)
        self.channel = test.enterContext(grpc.insecure_channel(self.client, [("grpc.enable_http_proxy", 0)]))
        self.settled = 0  # The latest epoch that the member is known to have applied.
        test.addCleanup(self._report_crash)

    def _report_crash(self):
        if self.process and self.process.poll() not in (None, 0):
            print(f"{self.client} has ended by itself:", *self.log.splitlines()[-30:], sep="\n")


class GrpcCluster(Cluster):
    base_flags = (FAST_HASHES,)

    def new_member(self, name):
        return GrpcMember(self, name)


class ApiClient:
    """Calls one member with one token, by gRPC, the batch stream or JSON.

    Its streams stay open between calls, so that permissions change while they are open.
    """

    def __init__(self, member, token=""):
        self.member, self.token = member, token
        self._streams = {}

    def close(self):
        while self._streams:
            self._streams.popitem()[1][1].close()

    def _begin(self, shape, method, requests):
        path = f"/{METHODS[method].containing_service.full_name}/{method}"
        stub = shape(path, lambda request: request.SerializeToString(), response_type(method).FromString)
        return stub(requests, timeout=PATIENCE, metadata=[("token", self.token)] if self.token else [])

    def _responses(self, method, requests):
        call = self._begin(self.member.channel.stream_stream, method, iter(requests.get, None))
        try:
            with refusals():
                yield from call
        finally:
            requests.put(None)
            call.cancel()

    def unary(self, method, request):
        with refusals():
            return self._begin(self.member.channel.unary_unary, method, request)

    def ask(self, method, **fields):
        return self.unary(method, request_of(method, **fields))

    def parts(self, method, request):
        """Makes a server-streaming call, and merges its messages into one."""
        whole = response_type(method)()
        with refusals():
            for part in self._begin(self.member.channel.unary_stream, method, request):
                whole.MergeFrom(part)
        return getattr(whole, "range_response", whole)

    def stream(self, method, request):
        if method not in self._streams:
            requests = queue.SimpleQueue()
            self._streams[method] = requests, self._responses(method, requests)
        requests, responses = self._streams.pop(method)  # If the stream ends, it is not put back.
        requests.put(request)
        response = next(responses)
        if method == "Stream" and response.HasField("limits"):
            response = next(responses)
        self._streams[method] = requests, responses
        return response

    def exchange(self, method, request):
        """Sends one request on the batch stream, and returns its response."""
        [reply] = self.stream("Stream", request_of("Stream", requests=[{"id": 1, BATCH_FIELDS[method]: request}])).replies
        if reply.code:
            assert reply.WhichOneof("response") is None, reply
            raise Refusal(reply.message)
        return getattr(reply, BATCH_FIELDS[method])

    def watch(self, method, request):
        requests = queue.SimpleQueue()
        requests.put(request)
        return self._responses(method, requests)

    def json_lines(self, method, request):
        with contextlib.closing(http.client.HTTPConnection(self.member.client, timeout=PATIENCE)) as connection:
            body = json_format.MessageToJson(request, preserving_proto_field_name=True)
            headers = {"Authorization": self.token} if self.token else {}
            connection.request("POST", f"/v3/{PATHS[method]}", body, headers)
            for line in map(json.loads, connection.getresponse()):
                if "error" in line:
                    raise Refusal(line.get("message") or line["error"]["message"])
                yield json_format.ParseDict(line.get("result", line), response_type(method)())

    def json(self, method, request):
        with contextlib.closing(self.json_lines(method, request)) as lines:
            return next(lines)
