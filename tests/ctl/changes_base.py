"""The base class for the tests of history, diff, rollback and undo."""

import base64
import json
import os
import pty
import re
import subprocess

from ctl.shell import Base, http, read_until
from harness.waiting import PATIENCE

MIB = 1 << 20


def b64(text: str | bytes) -> str:
    return base64.b64encode(text if isinstance(text, bytes) else text.encode()).decode()


class Changes(Base):
    def call(self, path: str, **fields) -> dict:
        """Calls the JSON gateway of the last member directly, without holdfastctl."""
        status, body = http(self.endpoints.split(",")[-1], "POST", "/v3/" + path, json.dumps(fields))
        self.assertEqual(status, 200, body)
        return json.loads(body)

    def put(self, key: str | bytes, value: str | bytes, **fields) -> int:
        return int(self.call("kv/put", key=b64(key), value=b64(value), **fields)["header"]["revision"])

    def revision(self) -> int:
        return int(self.call("kv/range", key=b64("none"))["header"]["revision"])

    def held(self, prefix: str) -> dict[str, bytes]:
        """Returns the values under `prefix`, keyed by the rest of each key."""
        found = self.call("kv/range", key=b64(prefix), range_end=b64(prefix.encode() + b"\xff")).get("kvs", [])
        return {base64.b64decode(kv["key"]).decode()[len(prefix):]: base64.b64decode(kv.get("value", ""))
                for kv in found}

    def suggested(self, label: str, text: str) -> str:
        """Returns the command line that follows `label` in `text`."""
        self.assertIn(f"{label}: holdfastctl ", text)
        return re.search(f"{label}: (holdfastctl .*)", text)[1]

    def paste(self, line: str, options: str = "--yes") -> str:
        """Runs `line` in a real shell and returns the output. `options` replaces the prompt."""
        self.write("line", re.sub(r" (undo|rollback|history|diff) ", rf" \1 {options} ", line, count=1).encode())
        shell = self.spawn("setsid bash line", {"HOLDFAST_ENDPOINTS": self.endpoints}, stderr=subprocess.STDOUT)
        output = shell.communicate(timeout=PATIENCE)[0].decode()
        self.assertEqual(shell.returncode, 0, f"{line}\n{output}")
        return output

    def ask(self, words: str, answer: str, code: int = 0, meanwhile=lambda: None) -> str:
        """Runs holdfastctl at a terminal and answers it. Returns all output, the prompt first."""
        keyboard, terminal = pty.openpty()
        self.addCleanup(os.close, keyboard)
        self.addCleanup(os.close, terminal)
        process = self.start(words, stdin=terminal)
        question = read_until(process.stderr.fileno(), "Type yes to continue: ")
        meanwhile()
        os.write(keyboard, answer.encode())
        output = question + b"".join(process.communicate(timeout=PATIENCE)).decode()
        self.assertEqual(process.returncode, code, output)
        return output
