"""A client of etcd's API by gRPC and by HTTP, that shows what an answer says of itself."""

import base64
import contextlib
import dataclasses
import http.client
import json
import queue
import socket
import threading

import grpc
import judge_doors
from judge_doors import METHODS, PATIENCE, answer_type, request_of

SOURCES_OF_A_COPY = ("mirror", "disk", "default", "override")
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
    """The key; if it ends with a slash, all that begin with it."""
    return {"key": key.encode(), **({"range_end": key[:-1].encode() + b"0"} if key.endswith("/") else {})}


def put_op(key: str, value: str, **fields) -> dict:
    return {"request_put": {"key": key.encode(), "value": value.encode(), **fields}}


def get_op(key: str, **fields) -> dict:
    return {"request_range": {**span(key), **fields}}


def base64_of(text: str) -> str:
    return base64.b64encode(text.encode()).decode()


class Refusal(Exception):
    def __init__(self, error: grpc.RpcError) -> None:
        self.code, self.text, self.marks = error.code().name, error.details(), dict(error.trailing_metadata() or ())
        super().__init__(self.code, self.text)


@dataclasses.dataclass
class Answer:
    body: object
    marks: dict  # the trailing metadata

    revision = property(lambda self: self.body.header.revision)
    values = property(lambda self: {kv.key.decode(): kv.value.decode() for kv in self.body.kvs})
    value = property(lambda self: self.body.kvs[0].value.decode() if self.body.kvs else None)
    source = property(lambda self: self.marks.get("holdfast-source"))
    consistency = property(lambda self: self.marks.get("holdfast-consistency"))
    age_ms = property(lambda self: int(self.marks["holdfast-age-ms"]))
    ageless = property(lambda self: self.marks["holdfast-proof"] == "unknown" and "holdfast-age-ms" not in self.marks)
    of_copy = property(lambda self: self.source in SOURCES_OF_A_COPY)


class Stream:
    """A call with many messages each way."""

    def __init__(self, client: "Client", method: str, metadata=()) -> None:
        self._method, self._requests, self._answers = method, queue.SimpleQueue(), queue.SimpleQueue()
        self._call = client.stub("stream_stream", method)(iter(self._requests.get, None),
                                                          metadata=client.metadata(metadata))
        threading.Thread(target=self._listen, daemon=True).start()

    def _listen(self) -> None:
        try:
            for answer in self._call:
                self._answers.put(answer)
            self._answers.put(EOFError("the stream has ended well"))
        except grpc.RpcError as error:
            self._answers.put(Refusal(error))
        self._requests.put(None)

    def close(self) -> None:
        self._call.cancel()

    def send(self, **fields) -> None:
        self._requests.put(request_of(self._method, **fields))

    def has_more(self) -> bool:
        return not self._answers.empty()

    def next(self):
        try:
            answer = self._answers.get(timeout=PATIENCE)
        except queue.Empty:
            raise AssertionError("the stream stays silent") from None
        if isinstance(answer, Exception):
            raise answer
        return answer


def told(event) -> tuple[int, str, str | None]:
    """Revision, key, and the value unless it is deleted."""
    return event.kv.mod_revision, event.kv.key.decode(), None if event.type else event.kv.value.decode()


class Watches(Stream):
    def ask(self, key: str, **fields) -> None:
        self.send(create_request={**span(key), **fields})

    def create(self, key: str, **fields):
        self.ask(key, **fields)
        created = self.next()
        assert created.created and not created.canceled, created
        return created

    def events(self, through: int) -> list[tuple]:
        """Up to one of this revision. Nothing else may come."""
        events = []
        while not events or events[-1][0] < through:
            answer = self.next()
            assert answer.events and not answer.canceled, (answer, events)
            events += map(told, answer.events)
        return events

    def events_of(self, count: int) -> dict[int, list[tuple]]:
        """So many, by watch. Nothing else may come."""
        events = {}
        while count > 0:
            answer = self.next()
            assert answer.events and not answer.canceled, (answer, events)
            events.setdefault(answer.watch_id, []).extend(map(told, answer.events))
            count -= len(answer.events)
        return events

    def canceled(self):
        """What ends a watch that is to hear no event before."""
        while not (answer := self.next()).canceled:
            assert answer.created and not answer.events, answer
        assert not answer.events, answer
        return answer


class Client:
    """One connection."""

    def __init__(self, address: str, token: str = "") -> None:
        self.token, self.channel = token, grpc.insecure_channel(address, CHANNEL)

    def close(self) -> None:
        self.channel.close()

    def stub(self, shape: str, method: str):
        return getattr(self.channel, shape)(path_of(method), lambda request: request.SerializeToString(),
                                            answer_type(method).FromString)

    def metadata(self, more) -> list:
        return [*more, *([("token", self.token)] if self.token else [])]

    def begin(self, method: str, metadata=(), patience: float = PATIENCE, **fields):
        """Sends the call. What is returned waits for the Answer."""
        call = self.stub("unary_unary", method).future(request_of(method, **fields), timeout=patience,
                                                       metadata=self.metadata(metadata))

        def answer() -> Answer:
            if call.exception():
                raise Refusal(call)
            return Answer(call.result(), dict(call.trailing_metadata()))

        return answer

    def ask(self, method: str, metadata=(), patience: float = PATIENCE, **fields) -> Answer:
        try:
            body, call = self.stub("unary_unary", method).with_call(request_of(method, **fields), timeout=patience,
                                                                    metadata=self.metadata(metadata))
        except grpc.RpcError as error:
            raise Refusal(error) from None
        return Answer(body, dict(call.trailing_metadata()))

    def parts(self, method: str, metadata=(), **fields) -> Answer:
        """Its body is the list of the messages."""
        call = self.stub("unary_stream", method)(request_of(method, **fields), timeout=PATIENCE,
                                                 metadata=self.metadata(metadata))
        try:
            return Answer(list(call), dict(call.trailing_metadata()))
        except grpc.RpcError as error:
            raise Refusal(error) from None

    def range_stream(self, **fields) -> Answer:
        parts, whole = self.parts("RangeStream", **fields), answer_type("Range")()
        for part in parts.body:
            whole.MergeFrom(part.range_response)
        return Answer(whole, parts.marks)

    def get(self, key: str, **fields) -> Answer:
        return self.ask("Range", **span(key), **fields)

    def local(self, key: str, **fields) -> Answer:
        return self.get(key, serializable=True, **fields)

    def put(self, key: str, value: str, **fields) -> int:
        return self.ask("Put", key=key.encode(), value=value.encode(), **fields).revision

    def delete(self, key: str) -> int:
        return self.ask("DeleteRange", **span(key)).revision

    def put_all(self, values: dict[str, str]) -> int:
        return self.ask("Txn", success=[put_op(*pair) for pair in values.items()]).revision

    def lease(self) -> int:
        """One that outlasts every test."""
        return self.ask("LeaseGrant", TTL=3600).body.ID

    def watches(self, metadata=()) -> Watches:
        return Watches(self, "Watch", metadata)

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
class Page:
    status: int
    headers: http.client.HTTPMessage
    text: str

    json = property(lambda self: json.loads(self.text))


def fetch(address: str, path: str, body: dict | None = None, **headers: str) -> Page:
    with contextlib.closing(connect(address)) as connection:
        connection.request("GET" if body is None else "POST", path, None if body is None else json.dumps(body), headers)
        response = connection.getresponse()
        return Page(response.status, response.headers, response.read().decode())
