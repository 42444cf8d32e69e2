"""A process with one client of libholdfast, so that the library's threads are all at one site.

    service.py CONFIG_AS_JSON

Each line on stdin is [method of Service, arguments...] in JSON. The reply is one line with either
"result" or "error".
"""

import json
import re
import sys
from concurrent.futures import ThreadPoolExecutor

import holdfast


class Service:
    def __init__(self, config: dict) -> None:
        self._client = holdfast.Client(**config)

    def get(self, key: str, deadline: float) -> None:
        self._client.get(key, deadline=deadline)

    def put(self, key: str, deadline: float) -> None:
        self._client.put(key, "value", deadline=deadline)

    def put_concurrently(self, keys: list[str], deadline: float) -> list[str]:
        """Puts all keys concurrently, and returns the errors."""
        with ThreadPoolExecutor(len(keys)) as pool:
            puts = [pool.submit(self.put, key, deadline) for key in keys]
        return [str(put.exception()) for put in puts if put.exception()]

    def mirrored(self, key: str) -> str:
        return (self._client.mirror(key).get(key).value or b"").decode()

    def endpoint_in_use(self) -> str | None:
        found = re.search(r"endpoint (\S+) \(in use\)", self._client.dump())
        return found and found[1]

    def close(self) -> None:
        self._client.close()


def main() -> None:
    service = Service(json.loads(sys.argv[1]))
    for line in sys.stdin:
        method, *arguments = json.loads(line)
        try:
            reply = {"result": getattr(service, method)(*arguments)}
        except holdfast.Error as error:
            reply = {"error": f"{error.code}: {error}"}
        print(json.dumps(reply), flush=True)


if __name__ == "__main__":
    main()
