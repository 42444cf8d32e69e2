"""Clients that list and watch as etcd's users do, and then verify everything that they received."""

from agent.calls import Client, Refusal, told


class History:
    """Makes all writes and records them, so that its events are the reference for the watchers."""

    def __init__(self, store: Client, random) -> None:
        self.store, self._random = store, random
        self.events, self.revision = [], 1
        self._existing = set()

    def write(self, changes: dict[str, str | None]) -> int:
        self.revision = self.store.ask("Txn", success=[
            {"request_delete_range": {"key": key.encode()}} if value is None
            else {"request_put": {"key": key.encode(), "value": value.encode()}}
            for key, value in changes.items()]).revision
        self.events += [(self.revision, *change) for change in changes.items()]
        self._existing = (self._existing | changes.keys()) - {key for key, value in changes.items() if value is None}
        return self.revision

    def write_something(self) -> None:
        keys = [f"{folder}{number}" for folder in ("/config/a/", "/config/b/", "/other/") for number in range(5)]
        self.write({key: None if key in self._existing and self._random.random() < 0.3 else str(self.revision)
                    for key in self._random.sample(keys, self._random.choice([1, 1, 1, 4]))})

    def between(self, folder: str, after: int, through: int) -> list[tuple]:
        return [event for event in self.events if after < event[0] <= through and event[1].startswith(folder)]

    def state(self, folder: str, revision: int) -> dict[str, str]:
        values = {key: value for _, key, value in self.between(folder, 0, revision)}
        return {key: value for key, value in values.items() if value is not None}


class ListWatcher:
    """Lists a prefix and then watches it. A single thread calls `step` repeatedly."""

    def __init__(self, client: Client, folder: str, random) -> None:
        # The client assumes that it has seen everything up to this revision.
        self.folder, self.revision = folder, 0
        self.relist_count = 0
        self._client, self._random, self._stream, self._must_list = client, random, None, True
        self._received = []  # Each is (kind, revision, the listed values or the events).
        self._refusal = None

    def __str__(self) -> str:
        return (f"{self.folder} at {self.revision}, last refused by {self._refusal!r}, "
                f"last heard {[one[:2] for one in self._received[-5:]]}")

    def step(self) -> None:
        try:
            if self._must_list:
                listed = self._client.local(self.folder)
                self._received.append(("list", listed.revision, listed.values))
                self.revision, self._must_list = listed.revision, False
            if not self._stream:
                self._stream = self._client.watches()
                self._stream.ask(self.folder, start_revision=self.revision + 1,
                                 progress_notify=self._random.random() < 0.5)
            while self._stream and self._stream.has_more():
                self._handle(self._stream.next())
            if self._stream and self._random.random() < 0.1:
                self._stream.send(progress_request={})
            elif self._random.random() < 0.005:
                self._close_stream()
        except Refusal as refusal:
            if refusal.code != "UNAVAILABLE":
                raise
            self._refusal = refusal
            self._close_stream()

    def _close_stream(self) -> None:
        if self._stream:
            self._stream.close()
        self._stream = None

    def _handle(self, response) -> None:
        if response.canceled:
            assert response.compact_revision > 0 and not response.events, response
            self.relist_count, self._must_list = self.relist_count + 1, True
            self._close_stream()
        elif response.events:
            self._received.append(("events", response.events[-1].kv.mod_revision, list(map(told, response.events))))
            self.revision = response.events[-1].kv.mod_revision
        elif not response.created:
            self._received.append(("progress", response.header.revision, []))
            self.revision = max(self.revision, response.header.revision)

    def verify_history(self, history: History) -> None:
        known = 0
        for index, (kind, revision, content) in enumerate(self._received):
            expected = (history.state(self.folder, revision) if kind == "list"
                        else history.between(self.folder, known, revision))
            assert content == expected and revision <= history.revision, (
                f"{self.folder}: {kind} at {revision}, behind {known}: {content}, and not {expected}; "
                f"before: {self._received[max(0, index - 5):index]}")
            known = revision if kind == "list" else max(known, revision)


class BriefWatcher:
    """Watches briefly, from the current or any earlier revision, and then closes the stream."""

    def __init__(self, client: Client, history: History, random) -> None:
        self._client, self._history, self._random = client, history, random
        self._stream, self._steps_left = None, 0
        self.past_watches = []  # Each is (prefix, the revision after which the watch began, its events).

    def step(self) -> None:
        try:
            if self._steps_left > 0:
                self._receive()
            else:
                self._begin()
        except Refusal as refusal:
            if refusal.code != "UNAVAILABLE":
                raise
            self._steps_left = 0

    def _begin(self) -> None:
        if self._stream:
            self._stream.close()
        newest = self._history.revision
        self._start = self._random.choice(
            [0, max(2, newest - self._random.randrange(30)), self._random.randint(2, newest)])
        self._folder = self._random.choice(["/config/", "/config/a/"])
        self._stream, self._steps_left = self._client.watches(), self._random.randrange(2, 12)
        self._stream.ask(self._folder, start_revision=self._start)

    def _receive(self) -> None:
        self._steps_left -= 1
        while self._stream.has_more():
            response = self._stream.next()
            if response.canceled:
                self._steps_left = 0
                return
            if response.created:
                assert response.header.revision >= self._start - 1, (self._start, response)
                after = self._start - 1 if self._start else response.header.revision
                self.past_watches.append((self._folder, after, []))
            self.past_watches[-1][2].extend(map(told, response.events))

    def verify_history(self, history: History) -> None:
        for folder, after, events in self.past_watches:
            expected = history.between(folder, after, events[-1][0]) if events else []
            assert events == expected, f"{folder} behind {after}: {events}, and not {expected}"
