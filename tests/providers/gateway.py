"""A plain client of etcd's JSON gateway: one endpoint, and no retries."""

import base64
import contextlib
import http.client
import json

from harness.waiting import PATIENCE
from providers.network import Network
from providers.waiting import CallFailed


def _encode(data: str | bytes) -> str:
    return base64.b64encode(data.encode() if isinstance(data, str) else data).decode()


class Gateway:
    """Calls the member or agent that listens on a port of the site. Any thread may use it."""

    def __init__(self, network: Network, site: str, port: int) -> None:
        self._network, self._site, self._port = network, site, port

    def call(self, path: str, timeout: float = PATIENCE, **fields) -> dict:
        connection = http.client.HTTPConnection("127.0.0.1", self._port, timeout=timeout)
        try:
            with contextlib.closing(connection):
                with self._network.at(self._site):
                    connection.connect()
                connection.request("POST", f"/v3/{path}", json.dumps(fields).encode())
                response = connection.getresponse()
                body = response.read()
        except (OSError, http.client.HTTPException) as error:
            raise CallFailed(f"{path} at {self._site}: {error!r}") from None
        if response.status != 200:
            raise CallFailed(f"{path} at {self._site}: {body.decode().strip()}")
        return json.loads(body)

    def put(self, key: str, value: str | bytes = "value", **options) -> dict:
        return self.call("kv/put", key=_encode(key), value=_encode(value), **options)

    def get(self, key: str, **options) -> dict:
        return self.call("kv/range", key=_encode(key), **options)

    def versions(self, prefix: str, **options) -> dict[str, int]:
        """Returns how often each key with the prefix has been written."""
        end = prefix[:-1] + chr(ord(prefix[-1]) + 1)
        found = self.get(prefix, range_end=_encode(end), keys_only=True, **options).get("kvs", [])
        return {base64.b64decode(entry["key"]).decode(): int(entry["version"]) for entry in found}
