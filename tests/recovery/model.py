"""The seeded test's model of a store. It is built only from what callers have observed."""

import dataclasses

CONFIG, LEDGER = "/config/", "/ledger/"
# After each forced new cluster, restore or revert, the operator writes "STORE.HISTORY" to this key.
# Both numbers count up, so that a value shows where a response came from.
MARKER = CONFIG + "marker"
GUARANTEES = {
    "G1": "an acknowledged write is never lost or applied twice",
    "G8": "nobody goes back to a replaced store, and of two stores that meet, the older one stops",
    "G13": "after the manual's steps, everything recovers in bounded time",
    "G15": "whatever reports ready, live, sound or committed is so",
}


class Violation(AssertionError):
    def __init__(self, guarantee: str, what: str) -> None:
        super().__init__(f"{guarantee} is broken ({GUARANTEES[guarantee]}): {what}")


def require(holds, guarantee: str, what: str) -> None:
    if not holds:
        raise Violation(guarantee, what)


def store_number(marker: str | None) -> int:
    return int(marker.split(".")[0]) if marker else 0


@dataclasses.dataclass
class Data:
    """The contents of one history.

    Only the operator writes `config`, one key at a time, so a store must have exactly that. Clients
    write each key of the ledger once, in the background. A store must have those that are in
    `ledger`, and may have others, whose outcome is unknown.
    """

    config: dict[str, str] = dataclasses.field(default_factory=dict)
    ledger: set[str] = dataclasses.field(default_factory=set)

    def copy(self) -> "Data":
        return Data(self.config.copy(), self.ledger.copy())

    def check_config(self, found: dict[str, str], guarantee: str, source: str) -> None:
        wrong = {key: f"{found.get(key)} instead of {self.config.get(key)}"
                 for key in sorted(found.keys() | self.config.keys())
                 if found.get(key) != self.config.get(key)}
        require(not wrong, guarantee, f"{source} returned {wrong}")

    def check(self, records, guarantee: str, source: str) -> None:
        """Compares with the KeyValue messages of a read that began after this copy was made."""
        found = {record.key.decode(): record for record in records}
        self.check_config({key: record.value.decode() for key, record in found.items()
                           if key.startswith(CONFIG)}, guarantee, source)
        lost = sorted(self.ledger - found.keys())
        require(not lost, guarantee, f"{source} lacks {len(lost)} acknowledged puts: {lost[:5]}")
        twice = [key for key, record in found.items()
                 if key.startswith(LEDGER) and record.version != 1]
        require(not twice, "G1", f"{source} shows that puts were applied twice: {twice[:5]}")


@dataclasses.dataclass(eq=False)
class Store:
    """Machines that share a history. Stores with higher numbers come from later decisions."""

    number: int
    data: Data
    voters: list
    standbys: list = dataclasses.field(default_factory=list)
    absent: set = dataclasses.field(default_factory=set)  # members that are cut off or down
    to_notify: frozenset = frozenset()  # the machines that this store has promised to notify
    token: str = "first"
    # For a replaced store: "running", "killed", "paused", or "stopped" once it has been notified.
    state: str = "running"

    def __str__(self) -> str:
        return f"store {self.number} on {self.present}"

    @property
    def members(self) -> list:
        return self.voters + self.standbys

    @property
    def present(self) -> list:
        return [member for member in self.members if member not in self.absent]

    def has_quorum(self) -> bool:
        return 2 * sum(voter.running() for voter in self.voters
                       if voter not in self.absent) > len(self.voters)

    def copy(self, **changes) -> "Store":
        return dataclasses.replace(self, **{
            "data": self.data.copy(), "voters": self.voters[:], "standbys": self.standbys[:],
            "absent": set(self.absent), **changes})
