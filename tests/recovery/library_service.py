"""A service that uses libholdfast, in a process of its own so that it can be killed.

The argument is the client's configuration. Each line of standard input is a call as a JSON list,
and each line of standard output has its `result` or its `error`.
"""

import json
import sys

import holdfast


def values(read: holdfast.Read) -> dict[str, str]:
    return {entry.key.decode(): entry.value.decode() for entry in read.entries}


def main() -> None:
    with holdfast.Client(**json.loads(sys.argv[1])) as client:
        def read_mirror(prefix: str) -> tuple[dict[str, str], float | None]:
            read = client.mirror(prefix).scan(prefix)
            return values(read), read.freshness().max_age

        calls = {"put": lambda key, seconds: client.put(key, "x", seconds).revision,
                 "read": lambda prefix, seconds: values(client.scan(prefix, deadline=seconds)),
                 "read_mirror": read_mirror}
        for line in sys.stdin:
            name, *arguments = json.loads(line)
            try:
                reply = {"result": calls[name](*arguments)}
            except holdfast.Error as error:
                reply = {"error": f"{error.code}: {error}"}
            print(json.dumps(reply), flush=True)


if __name__ == "__main__":
    main()
