"""A client that lists and watches as etcd's users do, and a judge of all that it was told."""

from calls import Client, Refusal, told


class History:
    """The one writer, and so the truth."""

    def __init__(self, store: Client, random) -> None:
        self.store, self._random = store, random
        self.events, self.revision = [], 1
        self._there = set()

    def write(self, changes: dict[str, str | None]) -> int:
        self.revision = self.store.ask("Txn", success=[
            {"request_delete_range": {"key": key.encode()}} if value is None
            else {"request_put": {"key": key.encode(), "value": value.encode()}}
            for key, value in changes.items()]).revision
        self.events += [(self.revision, *change) for change in changes.items()]
        self._there = (self._there | changes.keys()) - {key for key, value in changes.items() if value is None}
        return self.revision

    def write_something(self) -> None:
        keys = [f"{folder}{number}" for folder in ("/config/a/", "/config/b/", "/other/") for number in range(5)]
        self.write({key: None if key in self._there and self._random.random() < 0.3 else str(self.revision)
                    for key in self._random.sample(keys, self._random.choice([1, 1, 1, 4]))})

    def between(self, folder: str, after: int, through: int) -> list[tuple]:
        return [event for event in self.events if after < event[0] <= through and event[1].startswith(folder)]

    def state(self, folder: str, revision: int) -> dict[str, str]:
        values = {key: value for _, key, value in self.between(folder, 0, revision)}
        return {key: value for key, value in values.items() if value is not None}


class Follower:
    """`step` is called again and again, by one thread."""

    def __init__(self, client: Client, folder: str, random) -> None:
        self.folder, self.revision = folder, 0  # it believes to know everything up to there
        self.told_to_list = 0
        self._client, self._random, self._stream, self._must_list = client, random, None, True
        self._heard = []  # (kind, revision, what)
        self._refusal = None

    def __str__(self) -> str:
        return (f"{self.folder} at {self.revision}, last refused by {self._refusal!r}, "
                f"last heard {[one[:2] for one in self._heard[-5:]]}")

    def step(self) -> None:
        try:
            if self._must_list:
                listed = self._client.local(self.folder)
                self._heard.append(("list", listed.revision, listed.values))
                self.revision, self._must_list = listed.revision, False
            if not self._stream:
                self._stream = self._client.watches()
                self._stream.ask(self.folder, start_revision=self.revision + 1,
                                 progress_notify=self._random.random() < 0.5)
            while self._stream and self._stream.has_more():
                self._hear(self._stream.next())
            if self._stream and self._random.random() < 0.1:
                self._stream.send(progress_request={})
            elif self._random.random() < 0.005:
                self._hang_up()
        except Refusal as refusal:
            if refusal.code != "UNAVAILABLE":
                raise
            self._refusal = refusal
            self._hang_up()

    def _hang_up(self) -> None:
        if self._stream:
            self._stream.close()
        self._stream = None

    def _hear(self, answer) -> None:
        if answer.canceled:
            assert answer.compact_revision > 0 and not answer.events, answer
            self.told_to_list, self._must_list = self.told_to_list + 1, True
            self._hang_up()
        elif answer.events:
            self._heard.append(("events", answer.events[-1].kv.mod_revision, list(map(told, answer.events))))
            self.revision = answer.events[-1].kv.mod_revision
        elif not answer.created:
            self._heard.append(("progress", answer.header.revision, []))
            self.revision = max(self.revision, answer.header.revision)

    def judge(self, history: History) -> None:
        known = 0
        for index, (kind, revision, what) in enumerate(self._heard):
            true = (history.state(self.folder, revision) if kind == "list"
                    else history.between(self.folder, known, revision))
            assert what == true and revision <= history.revision, (
                f"{self.folder}: {kind} at {revision}, behind {known}: {what}, and not {true}; "
                f"before: {self._heard[max(0, index - 5):index]}")
            known = revision if kind == "list" else max(known, revision)


class Wanderer:
    """Watches for a moment, from now or from any earlier revision, and hangs up."""

    def __init__(self, client: Client, history: History, random) -> None:
        self._client, self._history, self._random = client, history, random
        self._stream, self._steps_left = None, 0
        self.visits = []  # Each is the folder, the revision behind which it began, and the events.

    def step(self) -> None:
        try:
            if self._steps_left > 0:
                self._listen()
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

    def _listen(self) -> None:
        self._steps_left -= 1
        while self._stream.has_more():
            answer = self._stream.next()
            if answer.canceled:
                self._steps_left = 0
                return
            if answer.created:
                assert answer.header.revision >= self._start - 1, (self._start, answer)
                after = self._start - 1 if self._start else answer.header.revision
                self.visits.append((self._folder, after, []))
            self.visits[-1][2].extend(map(told, answer.events))

    def judge(self, history: History) -> None:
        for folder, after, events in self.visits:
            true = history.between(folder, after, events[-1][0]) if events else []
            assert events == true, f"{folder} behind {after}: {events}, and not {true}"
