"""Proxies between an agent and a real member, which simulate an outage or a slow or faulty member."""

import concurrent.futures
import contextlib
import dataclasses
import socket
import threading

import grpc
from agent.calls import CHANNEL, path_of
from auth.judge_doors import request_of, response_type
from harness.waiting import eventually
from peers.network import Network, address_of

CALLS_AT_ONCE = 64
BATCH_STREAM = "/holdfast.v1.Exchange/Stream"
NO_DEADLINE = 1e6  # In seconds. gRPC reports a huge remaining time for a call without a deadline.


class CuttableProxy(Network):
    """A TCP proxy in front of a member.

    While it is cut, its port is closed as if the member were down, but the member still accepts
    writes.
    """

    def __init__(self, address: str, member: str) -> None:
        super().__init__()
        self.address, self._member = address, member
        self._listening = self.enter_context(contextlib.ExitStack())
        self.restore_connectivity()

    def restore_connectivity(self) -> None:
        front = self._listening.enter_context(socket.create_server(address_of(self.address)))
        thread = threading.Thread(target=self._accept, args=[front, address_of(self._member)], daemon=True)
        thread.start()
        self._listening.callback(thread.join)
        self._listening.callback(front.shutdown, socket.SHUT_RDWR)

    def cut(self) -> None:
        """Closes the port and all connections. No byte passes once this has returned."""
        self._listening.close()
        self.reset()
        eventually(lambda: not self.open_connections())


@dataclasses.dataclass
class Call:
    """A call that the Relay has received."""

    path: str
    metadata: dict
    seconds_left: float
    requests: list[bytes]
    context: grpc.ServicerContext

    def request(self, method: str):
        return type(request_of(method)).FromString(self.requests[0])


class Gate:
    """A response filter that holds responses back until it is opened."""

    def __init__(self) -> None:
        self.reached, self._open = threading.Event(), threading.Event()

    def open(self) -> None:
        self._open.set()

    def __call__(self, call: Call, response) -> list:
        self.reached.set()
        self._open.wait()
        return [response]


def unimplemented(call: Call, requests) -> None:
    call.context.abort(grpc.StatusCode.UNIMPLEMENTED, "")


class Relay(grpc.GenericRpcHandler):
    """A gRPC proxy that forwards every call to the member, unless a mock or a filter is set for it."""

    def __init__(self, member: str) -> None:
        self.calls: list[Call] = []
        # Maps a method's path to a function of (call, requests) whose responses replace the
        # member's. The batch stream is disabled, so that the library sends each request as a call
        # of its own.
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

    def simulate_crash(self) -> None:
        """Stops like a member that crashes. Responses that are held back are lost."""
        self._server.stop(0)

    def filter(self, method: str, responses) -> None:
        """Replaces each response of the member with the result of `responses(call, response)`.

        That result is a sequence of messages or bytes.
        """
        self._filters[path_of(method)] = responses

    def new_gate(self) -> Gate:
        self._gates.append(Gate())
        return self._gates[-1]

    def hold(self, method: str) -> Gate:
        self.filter(method, gate := self.new_gate())
        return gate

    def requests(self, method: str) -> list:
        return [call.request(method) for call in self.calls[:] if call.path == path_of(method) and call.requests]

    def cancel_calls(self, method: str) -> None:
        for call in self.calls[:]:
            if call.path == path_of(method):
                call.context.cancel()

    def service(self, details):
        return grpc.stream_stream_rpc_method_handler(lambda *call: self._serve(details.method, *call))

    def _serve(self, path: str, requests, context):
        call = Call(path, dict(context.invocation_metadata()), context.time_remaining(), [], context)
        self.calls.append(call)

        def recorded():
            with contextlib.suppress(grpc.RpcError):
                for request in requests:
                    call.requests.append(request)
                    yield request

        return self.mocks.get(path, self._forward_call)(call, recorded())

    def _forward_call(self, call: Call, requests):
        metadata = [pair for pair in call.metadata.items() if pair[0] != "user-agent"]
        upstream = self._channel.stream_stream(call.path)(requests, min(call.seconds_left, NO_DEADLINE), metadata)
        if not call.context.add_callback(upstream.cancel):
            upstream.cancel()
        with contextlib.suppress(grpc.RpcError):
            for response in upstream:
                yield from self._filtered(call, response)
        call.context.set_trailing_metadata(upstream.trailing_metadata() or ())
        call.context.set_code(upstream.code())
        call.context.set_details(upstream.details() or "")

    def _filtered(self, call: Call, response: bytes):
        if not (responses := self._filters.get(call.path)):
            return [response]
        parsed = response_type(call.path.rpartition("/")[2]).FromString(response)
        return (one if isinstance(one, bytes) else one.SerializeToString() for one in responses(call, parsed))
