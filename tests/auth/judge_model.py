"""The slow model of rights, and the verdict on a history. It knows docs/internals/auth.md, and nothing of the server.

Rights are plain sets. The key space is cut into atoms: each key in use, and each gap behind one, named by its first
key. Ranges begin and end at atoms only, so a set of atoms says exactly what an interval says.

One administrator makes all changes, so they have an order: *epoch* N is the time after the Nth. Its answer tells the
store's revision at its place in the log. A *place* is an epoch and a revision that were there at one instant.
"""

import bisect
import enum
import functools
from collections import Counter, defaultdict
from dataclasses import dataclass, field
from typing import NamedTuple

KEYS = [bytes([letter]) for letter in b"abcdef"]
OPEN = b"\0"
ATOMS = sorted([OPEN] + KEYS + [key + b"\0" for key in KEYS])
READ, WRITE = "read", "write"
KINDS = ({READ}, {WRITE}, {READ, WRITE})  # by Permission.Type


@functools.cache
def over(kind, key, end=b""):
    """Auth P1: what it takes to read or write a range. An empty one counts as its first key."""
    return frozenset((kind, atom) for atom in ATOMS if atom == key or (atom > key and (end == OPEN or atom < end)))


def walk(message):
    """A message and all that are in it, however deep, each with the name of its type."""
    yield message.DESCRIPTOR.name, message
    for about, value in message.ListFields():
        if about.message_type:
            for inner in [value] if hasattr(value, "ListFields") else value:
                yield from walk(inner)


def needs(request, leases):
    """Auth P2 and the table of rights. `leases`: of each key that has one."""
    def attached(kind, lease):
        return {(kind, key) for key in leases if leases[key] == lease}

    need = set()
    for name, part in walk(request):
        if name in ("RangeRequest", "Compare", "WatchCreateRequest"):
            need |= over(READ, part.key, part.range_end)
        elif name in ("PutRequest", "DeleteRangeRequest"):
            for kind in (WRITE, READ) if part.prev_kv else (WRITE,):
                need |= over(kind, part.key, getattr(part, "range_end", b""))
            need |= attached(WRITE, getattr(part, "lease", 0))
        elif name == "LoadRequest":
            need |= {(READ, atom) for atom in ATOMS if atom.startswith(part.prefix)}
        elif name in ("LeaseRevokeRequest", "LeaseKeepAliveRequest"):
            need |= attached(WRITE, part.ID)
        elif name == "LeaseTimeToLiveRequest" and part.keys:
            need |= attached(READ, part.ID)
        elif name == "LeaseLeasesRequest":
            need |= {(READ, key) for key in leases}
    return need


class Login(NamedTuple):
    user: str
    password: str  # none is set twice, so it tells a user from an earlier one of that name


@dataclass
class Epoch:
    revision: int = 0
    passwords: dict = field(default_factory=dict)
    roles: dict = field(default_factory=dict)  # of each user
    grants: dict = field(default_factory=dict)  # of each role: {(key, end): Permission.Type}

    def knows(self, login):
        return self.passwords.get(login.user) == login.password

    def allows(self, login, need):
        if not self.knows(login):
            return False
        roles = self.roles[login.user]
        return "root" in roles or need <= {right for role in roles for span, kinds in self.grants[role].items()
                                           for kind in KINDS[kinds] for right in over(kind, *span)}


class Outcome(enum.Enum):
    SERVED = "served"
    DENIED = "denied"  # for its rights
    STRANGER = "stranger"  # for who it is
    VOID = "void"  # no effect, for a cause other than auth
    UNKNOWN = "unknown"


@dataclass
class Call:
    """One answer. A watch makes one of these of each response."""
    door: str
    login: Login
    request: object
    settled: int  # the epoch that its member was known to have when it began
    acknowledged: int  # the epoch that the administrator had been told of by then
    seen: int  # the highest revision that anybody had been told of by then
    proposed: int = 0  # the last epoch that had been asked for when it ended
    outcome: Outcome = Outcome.UNKNOWN
    answer: object = None  # a message, or the error's text

    @property
    def kind(self):
        return self.request.DESCRIPTOR.name.removesuffix("Request")

    def wrote(self):
        return any(name == "PutResponse" or (name == "DeleteRangeResponse" and part.deleted)
                   for name, part in walk(self.answer))


class Judge:
    def __init__(self, epochs, events):
        """`events`: all that ever happened to the keys, as root sees it."""
        self.epochs = epochs
        self.changes = defaultdict(list)
        for event in events:
            self.changes[event.kv.mod_revision].append(event.kv)
        self.last = max(self.changes)
        self.bounds = [epoch.revision for epoch in epochs] + [self.last]
        assert self.bounds == sorted(self.bounds), "changes of rights go back in the store's revisions"
        self.stores = [{}, {}]  # by revision
        for revision in range(2, self.last + 1):
            store = self.stores[-1] | {kv.key: kv for kv in self.changes[revision]}
            self.stores.append({key: kv for key, kv in store.items() if kv.version})
        self.tally = Counter()

    def epoch_of(self, revision):
        """In which this revision was written."""
        return max(0, bisect.bisect_left(self.bounds, revision) - 1)

    def places(self, call, first_epoch, first_revision=0):
        return [(epoch, revision) for epoch in range(first_epoch, call.proposed + 1)
                for revision in range(max(first_revision, self.bounds[epoch]), self.bounds[epoch + 1] + 1)]

    def allowed(self, call, place, besides=frozenset()):
        epoch, revision = place
        leases = {key: kv.lease for key, kv in self.stores[revision].items() if kv.lease}
        return self.epochs[epoch].allows(call.login, needs(call.request, leases) | besides)

    def places_of_answer(self, call):
        """Where a yes may have been given."""
        answer = call.answer
        if call.kind == "Watch":  # P6: rights are never older than what is delivered
            newest = answer.events[-1].kv.mod_revision if answer.events else 0
            return self.places(call, max(call.settled, self.epoch_of(newest)))
        if call.kind == "Load":  # it may share an earlier caller's copy: history, read by the rights of now
            return self.places(call, call.settled, answer.head.revision)
        if call.kind in ("Authenticate", "LeaseKeepAlive", "LeaseTimeToLive", "LeaseLeases"):  # L1: by local data
            return self.places(call, call.settled)
        revision = answer.header.revision
        before = [(self.epoch_of(revision), revision - 1)]
        if call.wrote():  # P3
            return before
        operations = ("RangeRequest", "PutRequest", "DeleteRangeRequest", "LeaseGrantRequest", "LeaseRevokeRequest")
        local = all(getattr(part, "serializable", False) for name, part in walk(call.request) if name in operations)
        at = [place for place in self.places(call, call.settled if local else call.acknowledged)
              if place[1] == revision]  # P4
        return at + before if call.kind == "LeaseRevoke" else at  # it does not say if it deleted anything

    def fault_of_answer(self, call):
        shown = [part for name, part in walk(call.answer) if name == "KeyValue"]
        keys = [kv.key for kv in shown] + list(getattr(call.answer, "keys", []))
        self.tally["keys shown"] += len(keys)
        places = self.places_of_answer(call)
        if not any(self.allowed(call, place, {(READ, key) for key in keys}) for place in places):
            return "served without the right"
        # The revision that was judged must be that of the data, and nothing may be left out silently.
        if call.kind in ("Range", "Load"):
            head = call.answer.head if call.kind == "Load" else call.answer.header
            store = self.stores[call.request.revision or head.revision]
            empty = call.kind == "Range" and OPEN < call.request.range_end <= call.request.key
            if shown != [store[key] for _, key in sorted(needs(call.request, {})) if key in store and not empty]:
                return "not the data of its revision"
        return None

    def fault_of_refusal(self, call):
        """Bad news only after asking: what was acknowledged before the call counts, on every member."""
        places = self.places(call, call.acknowledged, call.seen)
        if call.outcome is Outcome.STRANGER:
            wronged = all(self.epochs[epoch].knows(call.login) for epoch, _ in places)
        else:
            wronged = all(self.allowed(call, place) for place in places)
        return "refused with the right" if wronged else None

    def fault_of(self, call):
        if call.outcome is Outcome.SERVED:
            return self.fault_of_answer(call)
        return self.fault_of_refusal(call) if call.outcome in (Outcome.DENIED, Outcome.STRANGER) else None

    def may_have_written(self, call, revision):
        puts = {(part.key, part.value) for name, part in walk(call.request) if name == "PutRequest"}
        changes, epoch = self.changes[revision], self.epoch_of(revision)
        return (epoch >= call.acknowledged and all((kv.key, kv.value) in puts for kv in changes if kv.version)
                and self.allowed(call, (epoch, revision - 1), {(WRITE, kv.key) for kv in changes}))

    def unlawful_revisions(self, calls):
        """Whatever callers were told, each revision needs somebody who had the right to write it."""
        authors, unanswered = defaultdict(list), []
        for call in calls:
            if call.outcome is Outcome.SERVED and (call.kind == "LeaseRevoke" or call.wrote()):
                authors[call.answer.header.revision].append(call)
            elif call.outcome is Outcome.UNKNOWN and call.kind in ("Put", "DeleteRange", "Txn", "LeaseRevoke"):
                unanswered.append(call)
        return [revision for revision in self.changes
                if not any(self.may_have_written(call, revision) for call in authors[revision] + unanswered)]

    def raced(self, call):
        """Whether its right came or went while it was under way, or on the way to its member."""
        return len({self.allowed(call, (epoch, self.bounds[epoch]))
                    for epoch in range(call.settled, call.proposed + 1)}) == 2
