"""kubectl.py KUBECTL PODS_DIR ARGS: runs kubectl, but `exec` and `port-forward` reach the pods of nodes.py."""

import argparse
import asyncio
import json
import os
import sys
from pathlib import Path

kubectl, pods, *words = sys.argv[1:]


async def copy(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    while data := await reader.read(1 << 16):
        writer.write(data)
    writer.close()


async def forward(pod: str, local: str, remote: str) -> None:
    address = max(Path(pods).glob(f"{pod}.*/address"), key=os.path.getmtime).read_text()

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        from_pod, to_pod = await asyncio.open_connection(address, remote)
        await asyncio.gather(copy(reader, to_pod), copy(from_pod, writer), return_exceptions=True)

    server = await asyncio.start_server(serve, "127.0.0.1", local)
    print(f"Forwarding from 127.0.0.1:{local} -> {remote}", file=sys.stderr, flush=True)
    await server.serve_forever()


if words[0] == "port-forward":
    asyncio.run(forward(words[1].removeprefix("pod/"), *words[2].split(":")))
if words[0] != "exec":
    os.execv(kubectl, [kubectl, *words])
parser = argparse.ArgumentParser()
parser.add_argument("-i", action="store_true")
parser.add_argument("-c", default="*")
parser.add_argument("pod")
end = words.index("--")
options = parser.parse_args(words[1:end])
kind, _, name = options.pod.rpartition("/")
[entry] = Path(pods).glob(f"{name}{'-*' if kind else ''}.*/{options.c}.exec")
if not options.i:
    os.dup2(os.open(os.devnull, os.O_RDONLY), 0)
command = json.loads(entry.read_text()) + words[end + 1:]
os.execvp(command[0], command)
