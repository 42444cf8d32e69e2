"""A gRPC and HTTP client of etcd's API that also exposes the metadata of each response."""

import base64
import contextlib
import dataclasses
import http.client
import json
import queue
import socket
import threading

import grpc
from auth import judge_doors
from auth.judge_doors import METHODS, request_of, response_type
from harness.waiting import PATIENCE

MIRROR_SOURCES = ("mirror", "disk", "default", "override")
CHANNEL = [("grpc.enable_http_proxy", 0), ("grpc.use_local_subchannel_pool", 1),
           ("grpc.max_receive_message_length", -1), ("grpc.initial_reconnect_backoff_ms", 100),
           ("grpc.max_reconnect_backoff_ms", 100)]
HAS_LEADER = [("hasleader", "true")]
NO_LEADER, NOT_SENT, DENIED = "etcdserver: no leader", "holdfast: not sent", "etcdserver: permission denied"


def load_api(api) -> None:
    judge_doors.PROTOS += ("etcd/lock", "holdfast/access")
    judge_doors.load_api(api)


def path_of(method: str) -> str:
    return f"/{METHODS[method].containing_service.full_name}/{method}"


def span(key: str) -> dict:
    """Returns the request fields for a key, or for the whole prefix if `key` ends with a slash."""
    return {"key": key.encode(), **({"range_end": key[:-1].encode() + b"0"} if key.endswith("/") else {})}


def put_op(key: str, value: str, **fields) -> dict:
    return {"request_put": {"key": key.encode(), "value": value.encode(), **fields}}


def get_op(key: str, **fields) -> dict:
    return {"request_range": {**span(key), **fields}}


def base64_of(text: str) -> str:
    return base64.b64encode(text.encode()).decode()


class Refusal(Exception):
    """A failed gRPC call, with its status code, message and trailing metadata."""

    def __init__(self, error: grpc.RpcError) -> None:
        self.code, self.text, self.trailers = error.code().name, error.details(), dict(error.trailing_metadata() or ())
        super().__init__(self.code, self.text)


@dataclasses.dataclass
class Response:
    """A response message and its trailing metadata."""

    body: object
    trailers: dict  # The trailing metadata.

    revision = property(lambda self: self.body.header.revision)
    values = property(lambda self: {kv.key.decode(): kv.value.decode() for kv in self.body.kvs})
    value = property(lambda self: self.body.kvs[0].value.decode() if self.body.kvs else None)
    source = property(lambda self: self.trailers.get("holdfast-source"))
    consistency = property(lambda self: self.trailers.get("holdfast-consistency"))
    age_ms = property(lambda self: int(self.trailers["holdfast-age-ms"]))
    age_unknown = property(lambda self: self.trailers["holdfast-proof"] == "unknown" and "holdfast-age-ms" not in self.trailers)
    from_mirror = property(lambda self: self.source in MIRROR_SOURCES)


class Stream:
    """A bidirectional streaming call."""

    def __init__(self, client: "Client", method: str, metadata=()) -> None:
        self._method, self._requests, self._responses = method, queue.SimpleQueue(), queue.SimpleQueue()
        self._call = client.stub("stream_stream", method)(iter(self._requests.get, None),
                                                          metadata=client.metadata(metadata))
        threading.Thread(target=self._receive, daemon=True).start()

    def _receive(self) -> None:
        try:
            for response in self._call:
                self._responses.put(response)
            self._responses.put(EOFError("the stream has ended well"))
        except grpc.RpcError as error:
            self._responses.put(Refusal(error))
        self._requests.put(None)

    def close(self) -> None:
        self._call.cancel()

    def send(self, **fields) -> None:
        self._requests.put(request_of(self._method, **fields))

    def has_more(self) -> bool:
        return not self._responses.empty()

    def next(self):
        try:
            response = self._responses.get(timeout=PATIENCE)
        except queue.Empty:
            raise AssertionError("the stream stays silent") from None
        if isinstance(response, Exception):
            raise response
        return response


def told(event) -> tuple[int, str, str | None]:
    """Returns the revision, key and value of an event. The value of a deletion is None."""
    return event.kv.mod_revision, event.kv.key.decode(), None if event.type else event.kv.value.decode()


class Watches(Stream):
    """A Watch stream, which can carry several watches."""

    def ask(self, key: str, **fields) -> None:
        self.send(create_request={**span(key), **fields})

    def create(self, key: str, **fields):
        self.ask(key, **fields)
        created = self.next()
        assert created.created and not created.canceled, created
        return created

    def events(self, through: int) -> list[tuple]:
        """Returns the events up to revision `through`. Fails on a response without events."""
        events = []
        while not events or events[-1][0] < through:
            response = self.next()
            assert response.events and not response.canceled, (response, events)
            events += map(told, response.events)
        return events

    def events_by_watch(self, count: int) -> dict[int, list[tuple]]:
        """Returns the next `count` events, grouped by watch id. Fails on a response without events."""
        events = {}
        while count > 0:
            response = self.next()
            assert response.events and not response.canceled, (response, events)
            events.setdefault(response.watch_id, []).extend(map(told, response.events))
            count -= len(response.events)
        return events

    def canceled(self):
        """Returns the response that cancels a watch. Fails if an event arrives first."""
        while not (response := self.next()).canceled:
            assert response.created and not response.events, response
        assert not response.events, response
        return response


class Client:
    """A gRPC client with a connection of its own.

    With `as_library`, it has the metadata of the client library, so an agent gives it a member's
    status codes and only the cluster's events.
    """

    def __init__(self, address: str, token: str = "", as_library: bool = False) -> None:
        user_agent = [("grpc.secondary_user_agent", "libholdfast")] if as_library else []
        self.token, self.channel = token, grpc.insecure_channel(address, CHANNEL + user_agent)
        self._of_watches = [("holdfast-client-id", "test")] if as_library else []

    def close(self) -> None:
        self.channel.close()

    def stub(self, shape: str, method: str):
        return getattr(self.channel, shape)(path_of(method), lambda request: request.SerializeToString(),
                                            response_type(method).FromString)

    def metadata(self, more) -> list:
        return [*more, *([("token", self.token)] if self.token else [])]

    def begin(self, method: str, metadata=(), patience: float = PATIENCE, **fields):
        """Starts a call, and returns a function that waits for its Response."""
        call = self.stub("unary_unary", method).future(request_of(method, **fields), timeout=patience,
                                                       metadata=self.metadata(metadata))

        def response() -> Response:
            if call.exception():
                raise Refusal(call)
            return Response(call.result(), dict(call.trailing_metadata()))

        return response

    def ask(self, method: str, metadata=(), patience: float = PATIENCE, **fields) -> Response:
        try:
            body, call = self.stub("unary_unary", method).with_call(request_of(method, **fields), timeout=patience,
                                                                    metadata=self.metadata(metadata))
        except grpc.RpcError as error:
            raise Refusal(error) from None
        return Response(body, dict(call.trailing_metadata()))

    def parts(self, method: str, metadata=(), **fields) -> Response:
        """Makes a server-streaming call. The body of the result is the list of its messages."""
        call = self.stub("unary_stream", method)(request_of(method, **fields), timeout=PATIENCE,
                                                 metadata=self.metadata(metadata))
        try:
            return Response(list(call), dict(call.trailing_metadata()))
        except grpc.RpcError as error:
            raise Refusal(error) from None

    def range_stream(self, **fields) -> Response:
        parts, whole = self.parts("RangeStream", **fields), response_type("Range")()
        for part in parts.body:
            whole.MergeFrom(part.range_response)
        return Response(whole, parts.trailers)

    def get(self, key: str, **fields) -> Response:
        return self.ask("Range", **span(key), **fields)

    def local(self, key: str, **fields) -> Response:
        """Makes a serializable read."""
        return self.get(key, serializable=True, **fields)

    def put(self, key: str, value: str, **fields) -> int:
        return self.ask("Put", key=key.encode(), value=value.encode(), **fields).revision

    def delete(self, key: str) -> int:
        return self.ask("DeleteRange", **span(key)).revision

    def put_all(self, values: dict[str, str]) -> int:
        return self.ask("Txn", success=[put_op(*pair) for pair in values.items()]).revision

    def lease(self) -> int:
        """Grants a lease that lasts longer than any test, and returns its id."""
        return self.ask("LeaseGrant", TTL=3600).body.ID

    def watches(self, metadata=()) -> Watches:
        return Watches(self, "Watch", [*metadata, *self._of_watches])

    def watch(self, key: str, **fields) -> Watches:
        stream = self.watches()
        stream.create(key, **fields)
        return stream


def connect(address: str) -> http.client.HTTPConnection:
    if not address.startswith("unix:"):
        return http.client.HTTPConnection(address, timeout=PATIENCE)
    connection = http.client.HTTPConnection("localhost")
    connection.sock = socket.socket(socket.AF_UNIX)
    connection.sock.settimeout(PATIENCE)
    connection.sock.connect(address.removeprefix("unix:"))
    return connection


@dataclasses.dataclass
class HttpResponse:
    status: int
    headers: http.client.HTTPMessage
    text: str

    json = property(lambda self: json.loads(self.text))


def fetch(address: str, path: str, body: dict | None = None, **headers: str) -> HttpResponse:
    with contextlib.closing(connect(address)) as connection:
        connection.request("GET" if body is None else "POST", path, None if body is None else json.dumps(body), headers)
        response = connection.getresponse()
        return HttpResponse(response.status, response.headers, response.read().decode())
