"""What stands between an agent and a real member: a line that can be cut, and a member that is slow or lies."""

import concurrent.futures
import contextlib
import dataclasses
import socket
import threading

import grpc
from calls import CHANNEL, path_of
from judge_doors import answer_type, request_of
from members import eventually
from network import Network, address_of

CALLS_AT_ONCE = 64
BATCH_STREAM = "/holdfast.v1.Exchange/Stream"
NO_DEADLINE = 1e6  # seconds; gRPC tells a huge rest where there is none


class Line(Network):
    """While it is cut nobody listens, as if the member were dead; but the member goes on taking writes."""

    def __init__(self, address: str, member: str) -> None:
        super().__init__()
        self.address, self._member = address, member
        self._listening = self.enter_context(contextlib.ExitStack())
        self.mend()

    def mend(self) -> None:
        front = self._listening.enter_context(socket.create_server(address_of(self.address)))
        thread = threading.Thread(target=self._accept, args=[front, address_of(self._member)], daemon=True)
        thread.start()
        self._listening.callback(thread.join)
        self._listening.callback(front.shutdown, socket.SHUT_RDWR)

    def cut(self) -> None:
        """No byte passes once this has returned."""
        self._listening.close()
        self.reset()
        eventually(lambda: not self.standing())


@dataclasses.dataclass
class Call:
    path: str
    metadata: dict
    seconds_left: float
    requests: list[bytes]
    context: grpc.ServicerContext

    def request(self, method: str):
        return type(request_of(method)).FromString(self.requests[0])


class Gate:
    """A filter of answers that holds them back until it is opened."""

    def __init__(self) -> None:
        self.reached, self._open = threading.Event(), threading.Event()

    def open(self) -> None:
        self._open.set()

    def __call__(self, call: Call, answer) -> list:
        self.reached.set()
        self._open.wait()
        return [answer]


def unimplemented(call: Call, requests) -> None:
    call.context.abort(grpc.StatusCode.UNIMPLEMENTED, "")


class Relay(grpc.GenericRpcHandler):
    """Passes every call on to the member, unless it is told otherwise."""

    def __init__(self, member: str) -> None:
        self.calls: list[Call] = []
        # By path: (call, requests) -> the answers, in place of the member's. Without the batch stream each of the
        # library's requests is a call of its own.
        self.mocks = {BATCH_STREAM: unimplemented}
        self._filters, self._gates = {}, []
        self._channel = grpc.insecure_channel(member, CHANNEL)
        self._server = grpc.server(concurrent.futures.ThreadPoolExecutor(CALLS_AT_ONCE), [self],
                                   options=[("grpc.so_reuseport", 0), ("grpc.http2.max_ping_strikes", 0)])
        self.address = f"127.0.0.1:{self._server.add_insecure_port('127.0.0.1:0')}"
        self._server.start()

    def close(self) -> None:
        for gate in self._gates:
            gate.open()
        self._server.stop(0).wait()
        self._channel.close()

    def vanish(self) -> None:
        """As a member that dies: what is held back is lost."""
        self._server.stop(0)

    def filter(self, method: str, answers) -> None:
        """`answers(call, answer)` gives what is sent for each answer of the member: messages or bytes."""
        self._filters[path_of(method)] = answers

    def new_gate(self) -> Gate:
        self._gates.append(Gate())
        return self._gates[-1]

    def hold(self, method: str) -> Gate:
        self.filter(method, gate := self.new_gate())
        return gate

    def requests(self, method: str) -> list:
        return [call.request(method) for call in self.calls[:] if call.path == path_of(method) and call.requests]

    def hang_up(self, method: str) -> None:
        for call in self.calls[:]:
            if call.path == path_of(method):
                call.context.cancel()

    def service(self, details):
        return grpc.stream_stream_rpc_method_handler(lambda *call: self._serve(details.method, *call))

    def _serve(self, path: str, requests, context):
        call = Call(path, dict(context.invocation_metadata()), context.time_remaining(), [], context)
        self.calls.append(call)

        def noted():
            with contextlib.suppress(grpc.RpcError):
                for request in requests:
                    call.requests.append(request)
                    yield request

        return self.mocks.get(path, self._pass_on)(call, noted())

    def _pass_on(self, call: Call, requests):
        metadata = [pair for pair in call.metadata.items() if pair[0] != "user-agent"]
        upward = self._channel.stream_stream(call.path)(requests, min(call.seconds_left, NO_DEADLINE), metadata)
        if not call.context.add_callback(upward.cancel):
            upward.cancel()
        with contextlib.suppress(grpc.RpcError):
            for answer in upward:
                yield from self._filtered(call, answer)
        call.context.set_trailing_metadata(upward.trailing_metadata() or ())
        call.context.set_code(upward.code())
        call.context.set_details(upward.details() or "")

    def _filtered(self, call: Call, answer: bytes):
        if not (answers := self._filters.get(call.path)):
            return [answer]
        parsed = answer_type(call.path.rpartition("/")[2]).FromString(answer)
        return (one if isinstance(one, bytes) else one.SerializeToString() for one in answers(call, parsed))
