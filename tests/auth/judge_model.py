"""A simple, slow model of permissions, and a checker of histories against it.

The model follows docs/internals/auth.md, and uses nothing from the server.

Permissions are plain sets. The key space is divided into atoms: each key in use is one, and so is
the gap after each key. An atom is named by its first key. Ranges begin and end only at atoms, so a
set of atoms is exactly equivalent to an interval.

One administrator makes all changes, so they are ordered, and *epoch* N is the time after the Nth
change. The response to a change reports the store's revision at its position in the log. A *place*
is a pair of an epoch and a revision that were current at the same instant.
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
KINDS = ({READ}, {WRITE}, {READ, WRITE})  # Indexed by Permission.Type.


@functools.cache
def range_permissions(kind, key, end=b""):
    """Returns the permissions that are needed to read or write a range (Auth P1).

    An empty range counts as its first key.
    """
    return frozenset((kind, atom) for atom in ATOMS if atom == key or (atom > key and (end == OPEN or atom < end)))


def walk(message):
    """Yields a message and all messages nested in it, each with the name of its type."""
    yield message.DESCRIPTOR.name, message
    for descriptor, value in message.ListFields():
        if descriptor.message_type:
            for inner in [value] if hasattr(value, "ListFields") else value:
                yield from walk(inner)


def needed_permissions(request, leases):
    """Returns the permissions that a request needs, by Auth P2 and the table of permissions.

    `leases` maps each leased key to its lease.
    """
    def attached(kind, lease):
        return {(kind, key) for key in leases if leases[key] == lease}

    needed = set()
    for name, part in walk(request):
        if name in ("RangeRequest", "Compare", "WatchCreateRequest"):
            needed |= range_permissions(READ, part.key, part.range_end)
        elif name in ("PutRequest", "DeleteRangeRequest"):
            for kind in (WRITE, READ) if part.prev_kv else (WRITE,):
                needed |= range_permissions(kind, part.key, getattr(part, "range_end", b""))
            needed |= attached(WRITE, getattr(part, "lease", 0))
        elif name == "LoadRequest":
            needed |= {(READ, atom) for atom in ATOMS if atom.startswith(part.prefix)}
        elif name in ("LeaseRevokeRequest", "LeaseKeepAliveRequest"):
            needed |= attached(WRITE, part.ID)
        elif name == "LeaseTimeToLiveRequest" and part.keys:
            needed |= attached(READ, part.ID)
        elif name == "LeaseLeasesRequest":
            needed |= {(READ, key) for key in leases}
    return needed


class Login(NamedTuple):
    user: str
    # No password is set twice, so it distinguishes a user from an earlier one of the same name.
    password: str


@dataclass
class Epoch:
    """The users, roles and permissions after one change, and the store's revision at that point."""

    revision: int = 0
    passwords: dict = field(default_factory=dict)
    roles: dict = field(default_factory=dict)  # The roles of each user.
    grants: dict = field(default_factory=dict)  # For each role, {(key, end): Permission.Type}.

    def knows(self, login):
        return self.passwords.get(login.user) == login.password

    def allows(self, login, needed):
        if not self.knows(login):
            return False
        roles = self.roles[login.user]
        return "root" in roles or needed <= {permission for role in roles for span, kinds in self.grants[role].items()
                                             for kind in KINDS[kinds] for permission in range_permissions(kind, *span)}


class Outcome(enum.Enum):
    SERVED = "served"
    DENIED = "denied"  # The user lacks a permission.
    UNAUTHENTICATED = "stranger"  # The caller's identity was not accepted.
    NO_EFFECT = "void"  # The call failed for a reason other than auth.
    UNKNOWN = "unknown"


@dataclass
class Call:
    """One request and its response. A watch creates one Call for each response."""
    access_path: str
    login: Login
    request: object
    settled: int  # The epoch that the member was known to have applied when the call began.
    acknowledged: int  # The last epoch that had been acknowledged to the administrator by then.
    seen: int  # The highest revision that any client had received by then.
    proposed: int = 0  # The last epoch that had been proposed when the call ended.
    outcome: Outcome = Outcome.UNKNOWN
    answer: object = None  # The response, or the error message.

    @property
    def kind(self):
        return self.request.DESCRIPTOR.name.removesuffix("Request")

    def wrote(self):
        return any(name == "PutResponse" or (name == "DeleteRangeResponse" and part.deleted)
                   for name, part in walk(self.answer))


class HistoryChecker:
    """Checks each recorded call against the permissions that could have applied to it."""

    def __init__(self, epochs, events):
        """`events` is the complete history of the keys, as root sees it."""
        self.epochs = epochs
        self.changes = defaultdict(list)
        for event in events:
            self.changes[event.kv.mod_revision].append(event.kv)
        self.last = max(self.changes)
        self.bounds = [epoch.revision for epoch in epochs] + [self.last]
        assert self.bounds == sorted(self.bounds), "changes of rights go back in the store's revisions"
        self.stores = [{}, {}]  # The contents of the store, indexed by revision.
        for revision in range(2, self.last + 1):
            store = self.stores[-1] | {kv.key: kv for kv in self.changes[revision]}
            self.stores.append({key: kv for key, kv in store.items() if kv.version})
        self.tally = Counter()

    def epoch_of(self, revision):
        """Returns the epoch in which this revision was written."""
        return max(0, bisect.bisect_left(self.bounds, revision) - 1)

    def places(self, call, first_epoch, first_revision=0):
        return [(epoch, revision) for epoch in range(first_epoch, call.proposed + 1)
                for revision in range(max(first_revision, self.bounds[epoch]), self.bounds[epoch + 1] + 1)]

    def allowed(self, call, place, extra=frozenset()):
        epoch, revision = place
        leases = {key: kv.lease for key, kv in self.stores[revision].items() if kv.lease}
        return self.epochs[epoch].allows(call.login, needed_permissions(call.request, leases) | extra)

    def places_of_response(self, call):
        """Returns the places at which the server may have authorized the call."""
        answer = call.answer
        # The permissions are never older than the delivered events (Auth P6).
        if call.kind == "Watch":
            newest = answer.events[-1].kv.mod_revision if answer.events else 0
            return self.places(call, max(call.settled, self.epoch_of(newest)))
        # A load may share an earlier caller's snapshot, so it reads older data with the current
        # permissions.
        if call.kind == "Load":
            return self.places(call, call.settled, answer.head.revision)
        # The member decides these from its local data (Auth L1).
        if call.kind in ("Authenticate", "LeaseKeepAlive", "LeaseTimeToLive", "LeaseLeases"):
            return self.places(call, call.settled)
        revision = answer.header.revision
        before = [(self.epoch_of(revision), revision - 1)]
        if call.wrote():  # A write is authorized when it is applied (Auth P3).
            return before
        operations = ("RangeRequest", "PutRequest", "DeleteRangeRequest", "LeaseGrantRequest", "LeaseRevokeRequest")
        local = all(getattr(part, "serializable", False) for name, part in walk(call.request) if name in operations)
        at = [place for place in self.places(call, call.settled if local else call.acknowledged)
              if place[1] == revision]  # See Auth P4.
        # The response to LeaseRevoke does not say whether it deleted any key.
        return at + before if call.kind == "LeaseRevoke" else at

    def violation_in_response(self, call):
        shown = [part for name, part in walk(call.answer) if name == "KeyValue"]
        keys = [kv.key for kv in shown] + list(getattr(call.answer, "keys", []))
        self.tally["keys shown"] += len(keys)
        places = self.places_of_response(call)
        if not any(self.allowed(call, place, {(READ, key) for key in keys}) for place in places):
            return "served without the right"
        # The data must be that of the revision that was checked, and no key may be omitted
        # silently.
        if call.kind in ("Range", "Load"):
            head = call.answer.head if call.kind == "Load" else call.answer.header
            store = self.stores[call.request.revision or head.revision]
            empty = call.kind == "Range" and OPEN < call.request.range_end <= call.request.key
            if shown != [store[key] for _, key in sorted(needed_permissions(call.request, {})) if key in store and not empty]:
                return "not the data of its revision"
        return None

    def violation_in_denial(self, call):
        """Checks a denial. A member must catch up with the leader before it denies a call.

        So every change that was acknowledged before the call applies, on every member.
        """
        places = self.places(call, call.acknowledged, call.seen)
        if call.outcome is Outcome.UNAUTHENTICATED:
            wrongly_denied = all(self.epochs[epoch].knows(call.login) for epoch, _ in places)
        else:
            wrongly_denied = all(self.allowed(call, place) for place in places)
        return "refused with the right" if wrongly_denied else None

    def violation_of(self, call):
        if call.outcome is Outcome.SERVED:
            return self.violation_in_response(call)
        return self.violation_in_denial(call) if call.outcome in (Outcome.DENIED, Outcome.UNAUTHENTICATED) else None

    def may_have_written(self, call, revision):
        puts = {(part.key, part.value) for name, part in walk(call.request) if name == "PutRequest"}
        changes, epoch = self.changes[revision], self.epoch_of(revision)
        return (epoch >= call.acknowledged and all((kv.key, kv.value) in puts for kv in changes if kv.version)
                and self.allowed(call, (epoch, revision - 1), {(WRITE, kv.key) for kv in changes}))

    def unauthorized_revisions(self, calls):
        """Returns the revisions that no call had the permission to write, whatever its response was."""
        authors, unanswered = defaultdict(list), []
        for call in calls:
            if call.outcome is Outcome.SERVED and (call.kind == "LeaseRevoke" or call.wrote()):
                authors[call.answer.header.revision].append(call)
            elif call.outcome is Outcome.UNKNOWN and call.kind in ("Put", "DeleteRange", "Txn", "LeaseRevoke"):
                unanswered.append(call)
        return [revision for revision in self.changes
                if not any(self.may_have_written(call, revision) for call in authors[revision] + unanswered)]

    def raced(self, call):
        """Returns whether the call's permission changed while the call was in flight.

        A change that had not reached the call's member yet counts too.
        """
        return len({self.allowed(call, (epoch, self.bounds[epoch]))
                    for epoch in range(call.settled, call.proposed + 1)}) == 2
