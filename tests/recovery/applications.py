"""The applications of the seeded test: one uses an agent, and one uses the library.

Both have the same calls, which raise Failure if the product returns an error.
"""

import contextlib
import itertools
import json
import select
import subprocess
import sys
import threading
from pathlib import Path

from agent.agents import BUILD, ENVIRONMENT, NO_GUARDS, SOURCE, prefix
from agent.calls import Refusal
from harness.waiting import PATIENCE
from recovery.model import CONFIG, LEDGER, MARKER, Store, Violation, require, store_number

DEADLINE = 1.5  # seconds for each call
PACE = 0.1  # seconds between two rounds of an application's background calls
MIRRORED = prefix(CONFIG, **NO_GUARDS)  # A guard would reject a revert.
# Most endpoints are down, and outages follow each other closely. With the defaults, a test run
# would spend half of its time in the clients' backoff.
RETRY = {"cap": "300ms", "budget_per_second": 100}
_ledger_numbers = itertools.count()


class Failure(Exception):
    """A call has failed, or its outcome is unknown."""


class Downgraded(Failure):
    """An agent that cannot reach its store has served from its mirror, and has reported that."""


@contextlib.contextmanager
def as_failure():
    try:
        yield
    except Refusal as refusal:
        raise Failure(f"{refusal.code}: {refusal.text}") from None


class Application:
    name: str
    running = False
    follows: Store | None = None  # the current store, once this application has seen it

    def put_new_key(self) -> str:
        key = f"{LEDGER}{self.name}/{next(_ledger_numbers)}"
        self.put(key)
        return key

    def restart(self, kill: bool) -> None:
        self.stop(kill)
        self.start()


class AgentApplication(Application):
    def __init__(self, test, name: str, endpoints: list[str]) -> None:
        self.name, self._agent = name, test.new_agent(MIRRORED, endpoints=endpoints,
                                                      retry=RETRY)
        self._client = self._agent.client()

    log = property(lambda self: self._agent.log)

    def start(self) -> None:
        self._agent.start()
        self.running = True

    def stop(self, kill: bool) -> None:
        self.running = False
        self._agent.kill() if kill else self._agent.stop()

    def put(self, key: str) -> None:
        with as_failure():
            self._client.put(key, "x", patience=DEADLINE)

    def read(self) -> dict[str, str]:
        with as_failure():
            result = self._client.get(CONFIG, patience=DEADLINE)
        # A member's response has no consistency metadata.
        if result.consistency not in ("linearizable", None):
            raise Downgraded(f"the response is marked as {result.consistency}")
        return result.values

    def read_mirror(self) -> tuple[dict[str, str], float | None]:
        """Returns the values, and their age in seconds if it is known."""
        with as_failure():
            result = self._client.local(CONFIG, patience=DEADLINE)
        if not result.from_mirror:
            raise Failure(f"the response came from the {result.source}")
        return result.values, result.age_ms / 1000 if "holdfast-age-ms" in result.trailers else None

    def reads_from_mirror(self) -> bool:
        """Returns whether the agent serves linearizable reads without forwarding them."""
        with as_failure():
            result = self._client.get(CONFIG, patience=DEADLINE)
        return result.from_mirror and result.consistency == "linearizable"


class LibraryApplication(Application):
    def __init__(self, test, name: str, endpoints: list[str]) -> None:
        self.name, self._log_file = name, test.folder / f"{name}.log"
        self._log_file.touch()
        # During probation, the library would quarantine the data when the test kills the process.
        self._config = {"name": name, "endpoints": endpoints, "disk_dir": str(test.folder / name),
                        "prefixes": [{**MIRRORED, "probation": "0s"}], "retry": RETRY}
        self._process, self._lock = None, threading.Lock()
        test.addCleanup(self.stop, kill=True)

    log = property(lambda self: self._log_file.read_text(errors="replace"))

    def start(self) -> None:
        environment = {**ENVIRONMENT, "PYTHONPATH": str(SOURCE / "client/python"),
                       "HOLDFAST_LIBRARY": str(BUILD / "client/libholdfast.so")}
        with self._lock, self._log_file.open("a") as log:
            self._process = subprocess.Popen(
                [sys.executable, "-B", Path(__file__).with_name("library_service.py"),
                 json.dumps(self._config)], env=environment, stdin=subprocess.PIPE,
                stdout=subprocess.PIPE, stderr=log, text=True)
            self.running = True

    def stop(self, kill: bool) -> None:
        with self._lock:
            if self.running:
                self.running = False
                if kill:
                    self._process.kill()
                self._process.communicate(timeout=PATIENCE)

    def put(self, key: str) -> None:
        self._call("put", key, DEADLINE)

    def read(self) -> dict[str, str]:
        return self._call("read", CONFIG, DEADLINE)

    def read_mirror(self) -> tuple[dict[str, str], float | None]:
        return self._call("read_mirror", CONFIG)

    def _call(self, *call):
        with self._lock:
            if not self.running:
                raise Failure("the application is stopped")
            print(json.dumps(call), file=self._process.stdin, flush=True)
            responds = select.select([self._process.stdout], [], [], PATIENCE)[0]
            line = responds and self._process.stdout.readline()
        require(line, "G13", f"the {self.name} has crashed or hangs in {call}")
        reply = json.loads(line)
        if "error" in reply:
            raise Failure(reply["error"])
        return reply["result"]


def use(application: Application) -> None:
    """Makes one round of background calls. They may fail, but must not reach another store."""
    store = application.follows
    marker = store and store.data.config[MARKER]

    def still_follows() -> bool:
        return store is not None and application.follows is store

    with contextlib.suppress(Failure):
        found = application.read_mirror()[0].get(MARKER)
        if still_follows() and store_number(found) < store.number:
            raise Violation("G8", f"the mirror of the {application.name} went back from history "
                                  f"{marker} to {found}")
    with contextlib.suppress(Failure):
        found = application.read().get(MARKER)
        if still_follows() and found != marker:
            raise Violation("G8" if store_number(found) < store.number else "G1",
                            f"the {application.name} had seen history {marker}, and then a "
                            f"linearizable read returned history {found}")
    with contextlib.suppress(Failure):
        key = application.put_new_key()
        if still_follows():
            store.data.ledger.add(key)
