"""The Python service of the drill june-12: etcd3 with its defaults, pointed at an agent.

usage: config_reader.py PORT
Reads each key that is named on standard input, and answers as june_12_agent.h says.
"""

import sys
from typing import Any

import etcd3  # type: ignore[import]


def main() -> None:
    client = etcd3.client("127.0.0.1", int(sys.argv[1]))
    plain_range = client.kvstub.Range
    trailers: dict[str, str] = {}

    # The same call; get() would drop its trailers.
    def range_with_trailers(*args: Any, **kwargs: Any) -> Any:
        response, call = plain_range.with_call(*args, **kwargs)
        trailers.update(call.trailing_metadata())
        return response

    client.kvstub.Range = range_with_trailers
    for line in sys.stdin:
        trailers.clear()
        try:
            _, about = client.get(line.strip())
            marks = [trailers.get(f"holdfast-{name}", "-")
                     for name in ("age-ms", "proof", "consistency")]
            print("ok", about.mod_revision, *marks, flush=True)
        except Exception as error:
            print(*repr(error).split(), flush=True)


if __name__ == "__main__":
    main()
