"""The Python service of the drill june-12. It reads from an agent with etcd3's default settings.

usage: config_reader.py PORT
Reads each key that is named on standard input, and prints "ok MOD_REVISION AGE_MS PROOF
CONSISTENCY" or an error (see june_12_agent.h).
"""

import sys
from typing import Any

import etcd3  # type: ignore[import]


def main() -> None:
    client = etcd3.client("127.0.0.1", int(sys.argv[1]))
    plain_range = client.kvstub.Range
    trailers: dict[str, str] = {}

    # Makes the same call as get(), but keeps the trailers, which get() would drop.
    def range_with_trailers(*args: Any, **kwargs: Any) -> Any:
        response, call = plain_range.with_call(*args, **kwargs)
        trailers.update(call.trailing_metadata())
        return response

    client.kvstub.Range = range_with_trailers
    for line in sys.stdin:
        trailers.clear()
        try:
            _, metadata = client.get(line.strip())
            fields = [trailers.get(f"holdfast-{name}", "-")
                      for name in ("age-ms", "proof", "consistency")]
            print("ok", metadata.mod_revision, *fields, flush=True)
        except Exception as error:
            print(*repr(error).split(), flush=True)


if __name__ == "__main__":
    main()
