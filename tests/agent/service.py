"""A service that uses the client library, and runs as a process that a test can kill.

Run as a program, it opens a client with the JSON configuration in its argument. For each line of
input, a JSON list of a key and the options of `get`, it prints one JSON object.
"""

import json
import subprocess
import sys


class Service:
    def __init__(self, test, build, source, **settings) -> None:
        self.settings, self._process = settings, None
        self.environment = {"PYTHONPATH": f"{source}/client/python",
                            "HOLDFAST_LIBRARY": f"{build}/client/libholdfast.so"}
        test.addCleanup(self.kill)

    def start(self) -> "Service":
        self._process = subprocess.Popen(
            [sys.executable, "-B", __file__, json.dumps(self.settings)], env=self.environment,
            stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        opened = self._process.stdout.readline()
        assert opened == "open\n", opened
        return self

    def kill(self) -> None:
        if self._process:
            self._process.kill()
            self._process.communicate()
        self._process = None

    def get(self, key: str, **options) -> dict:
        print(json.dumps([key, options]), file=self._process.stdin, flush=True)
        return json.loads(self._process.stdout.readline())

    def local(self, key: str) -> dict:
        return self.get(key, level="local")


def serve() -> None:
    import holdfast
    try:
        client = holdfast.Client(**json.loads(sys.argv[1]))
    except holdfast.Error as error:
        sys.exit(print(error))
    print("open", flush=True)
    for line in sys.stdin:
        key, options = json.loads(line)
        try:
            read = client.get(key, **options)
            response = {"value": read.value and read.value.decode(), **vars(read.freshness())}
        except holdfast.Error as error:
            response = {"error": f"{error.code}: {error}"}
        print(json.dumps(response), flush=True)


if __name__ == "__main__":
    serve()
