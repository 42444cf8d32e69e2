#!/usr/bin/python3
"""Changes permissions at random while clients call three real members, and checks the history.

The clients use every protocol that a member serves.

No response or event may show data, and no write may take effect, without the permission at that
position of the log. A caller that had the permission throughout must not be denied
(judge_model.py). HOLDFAST_SEED repeats the random choices of a run, but not its timing.
"""

import argparse
import contextlib
import copy
import itertools
import random
import signal
import sys
import threading
from collections import Counter, defaultdict
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from pathlib import Path

from auth.judge_doors import BATCH_FIELDS, ApiClient, GrpcCluster, Refusal, load_api, request_of
from auth.judge_model import ATOMS, KEYS, OPEN, Call, Epoch, HistoryChecker, Login, Outcome
from harness.seed import SEED
from harness.waiting import PATIENCE

ROOT, NOBODY = Login("root", "password-of-root"), Login("", "")
USERS, ROLES, LEASES = 3, ("r", "s", "t"), (1, 2, 3)
CALLERS, WATCHERS = 6, 3
CALLS_PER_ROUND = 24
# Callers try old passwords. With more passwords per user name, the server would throttle them for
# password guessing (Auth L6).
PASSWORDS_PER_NAME = 6
OUTCOMES = {"permission denied": Outcome.DENIED,
            "invalid auth token": Outcome.UNAUTHENTICATED,
            "revision of auth store is old": Outcome.UNAUTHENTICATED,
            "user name is empty": Outcome.UNAUTHENTICATED,
            "authentication failed, invalid user ID or password": Outcome.UNAUTHENTICATED,
            "requested lease not found": Outcome.NO_EFFECT,
            "lease already exists": Outcome.NO_EFFECT}
# Each pair is a method of ApiClient and the RPC that is called through it.
WAYS = ([(access_path, method) for access_path in ("unary", "exchange", "json") for method in (*BATCH_FIELDS, "Range", "Put", "Txn")]
        + [(access_path, f"Lease{verb}") for access_path in ("unary", "json") for verb in ("Grant", "Revoke", "TimeToLive", "Leases")]
        + [("parts", "RangeStream"), ("parts", "Load")] * 2
        + [("stream", "LeaseKeepAlive"), ("json", "LeaseKeepAlive")])
WATCH_WAYS = [(access_path, since) for access_path in ("watch", "json_lines") for since in ("live", "history")]


def outcome_of(text, otherwise=Outcome.UNKNOWN):
    return OUTCOMES.get(text.partition("etcdserver: ")[2], otherwise)


class History:
    """The record of all calls and epochs, which all threads share.

    Only the administrator writes `epochs` and `proposed`.
    """

    def __init__(self, members):
        self.members = members
        self.epochs, self.calls = [], []
        self.proposed, self.seen = 0, 1
        self.numbers = itertools.count()
        self.progress = threading.Semaphore(0)
        self.over = False

    def begin(self, access_path, member, login, request):
        return Call(access_path, login, request, member.settled, len(self.epochs) - 1, self.seen)

    def end(self, call, outcome, answer):
        call = replace(call, proposed=self.proposed, outcome=outcome, answer=answer)
        self.calls.append(call)
        if hasattr(answer, "header"):
            self.seen = max(self.seen, answer.header.revision)
        return call

    def call(self, api_client, login, access_path, method, fields):
        name = "root" if login == ROOT else f"{access_path} {method}{' serializable' if fields.get('serializable') else ''}"
        call = self.begin(name, api_client.member, login, request_of(method, **fields))
        try:
            return self.end(call, Outcome.SERVED, getattr(api_client, access_path)(method, call.request))
        except Refusal as refusal:
            return self.end(call, outcome_of(str(refusal)), str(refusal))


class Actor:
    """Generates random requests."""

    def __init__(self, history, seed):
        self.history, self.random = history, random.Random(seed)

    def chance(self, share):
        return self.random.random() < share

    def interval(self):
        key = self.random.choice(ATOMS)
        return {"key": key, "range_end": self.random.choice([atom for atom in ATOMS if atom > key] + [OPEN])}

    def span(self):
        return self.interval() if self.chance(0.35) else {"key": self.random.choice(KEYS)}

    def value(self):
        return b"value %d" % next(self.history.numbers)

    def put(self, key):
        return {"key": key, "value": self.value(), "prev_kv": self.chance(0.4),
                "lease": self.random.choice(LEASES) if self.chance(0.5) else 0}

    def txn(self, unwritten, depth=0):
        """Returns a random transaction that writes no key twice.

        It is small, so that a single nested access often decides whether it is allowed.
        """
        def operation():
            if depth < 3 and self.chance(0.35):
                return {"request_txn": self.txn(unwritten, depth + 1)}
            if not unwritten or self.chance(0.4):
                return {"request_range": self.span() | {"serializable": self.chance(0.5)}}
            if self.chance(0.7):
                return {"request_put": self.put(unwritten.pop())}
            return {"request_delete_range": {"key": unwritten.pop(), "prev_kv": self.chance(0.5)}}

        compare = self.span() | {"result": self.random.choice(("EQUAL", "GREATER")), "version": 0}
        return {"compare": [compare] if self.chance(0.5) else [], "success": [operation()],
                "failure": [operation()] if self.chance(0.5) else []}

    def fields(self, method):
        key, lease = self.random.choice(KEYS), self.random.choice(LEASES)
        match method:
            case "Range" | "RangeStream":
                # The first of these is an empty range.
                span = {"key": key, "range_end": KEYS[0]} if self.chance(0.05) else self.span()
                if self.chance(0.15):
                    return span | {"revision": self.random.randint(1, self.history.seen)}
                return span | {"serializable": self.chance(0.6)}
            case "Put":
                return self.put(key)
            case "DeleteRange":
                return self.span() | {"prev_kv": self.chance(0.5)}
            case "Txn":
                return self.txn(self.random.sample(KEYS, len(KEYS)))
            case "Load":
                return {"prefix": key}
            case "LeaseGrant":
                return {"ID": lease, "TTL": 1_000_000}
            case "LeaseTimeToLive":
                return {"ID": lease, "keys": self.chance(0.9)}
            case "LeaseRevoke" | "LeaseKeepAlive":
                return {"ID": lease}
        return {}


class Caller(Actor):
    def log_in(self, earlier):
        """Logs in at any member, sometimes with an earlier token (Auth L3) or an outdated password."""
        if self.chance(0.03):
            return NOBODY, ""
        passwords = self.history.epochs[-1].passwords
        login, token = earlier
        if login == NOBODY or self.chance(0.7):
            login = Login(*self.random.choice([pair for pair in passwords.items() if pair != ROOT]))
        api_client = ApiClient(self.random.choice(self.history.members), token if self.chance(0.5) else "")
        call = self.history.call(api_client, login, self.random.choice(("unary", "json")), "Authenticate",
                                 {"name": login.user, "password": login.password})
        return (login, call.answer.token) if call.outcome is Outcome.SERVED else (NOBODY, "")

    def run(self):
        login, token = NOBODY, ""
        while not self.history.over:
            login, token = self.log_in((login, token))
            with contextlib.closing(ApiClient(self.random.choice(self.history.members), token)) as api_client:
                self.visit(api_client, login)

    def visit(self, api_client, login):
        for _ in range(25):
            access_path, method = self.random.choice(WAYS)
            call = self.history.call(api_client, login, access_path, method, self.fields(method))
            self.history.progress.release()
            if call.outcome is Outcome.UNAUTHENTICATED and self.chance(0.3):
                return


class Watcher(Caller):
    def visit(self, api_client, login):
        history = self.history
        access_path, since = self.random.choice(WATCH_WAYS)
        # The range always contains a key, because the visit ends only after enough events.
        key = self.random.choice(KEYS)
        end = self.random.choice([atom for atom in ATOMS if atom > key] + [OPEN]) if self.chance(0.5) else b""
        request = request_of("Watch", create_request={
            "key": key, "range_end": end, "prev_kv": self.chance(0.5),
            "start_revision": max(1, history.seen - self.random.randrange(50)) if since == "history" else 0})
        call = history.begin(f"{access_path} {since}", api_client.member, login, request)
        try:
            with contextlib.closing(getattr(api_client, access_path)("Watch", request)) as responses:
                for answer in itertools.islice(responses, 25):
                    if answer.canceled:
                        assert not answer.events, answer
                        history.end(call, outcome_of(answer.cancel_reason), answer.cancel_reason)
                        return
                    history.end(call, Outcome.SERVED, answer)
                    # The watch may have been opened under old permissions, so any epoch that its
                    # member applies later may end it.
                    call = replace(call, access_path=f"{access_path} {since}, open", acknowledged=call.settled, seen=0)
        except Refusal as refusal:  # The stream of a deleted user ends with an error (Auth P6).
            history.end(call, outcome_of(str(refusal), Outcome.UNAUTHENTICATED), str(refusal))


class Administrator(Actor):
    def __init__(self, history, seed):
        super().__init__(history, seed)
        first = ApiClient(history.members[0])
        first.ask("UserAdd", name=ROOT.user, password=ROOT.password)
        first.ask("UserGrantRole", user=ROOT.user, role="root")
        self.next = Epoch(first.ask("AuthEnable").header.revision, dict([ROOT]), {ROOT.user: {"root"}})
        history.epochs.append(copy.deepcopy(self.next))
        self.running_clients = [ApiClient(member, ApiClient(member).ask("Authenticate", name=ROOT.user, password=ROOT.password).token)
                                for member in history.members]
        self.passwords_set = Counter()
        for role in ROLES:
            self.add_role(role)
        for number in range(USERS):
            self.add_user(f"first {number}")

    def commit(self, method, **fields):
        """Sends the change that the caller has already made in `next`, and records the new epoch."""
        self.history.proposed += 1
        api_client = self.random.choice(self.running_clients)
        self.next.revision = api_client.ask(method, **fields).header.revision
        self.history.epochs.append(copy.deepcopy(self.next))

    def write(self):
        self.history.call(self.random.choice(self.running_clients), ROOT, "unary", "Put",
                          {"key": self.random.choice(KEYS), "value": self.value()})

    def set_password(self, method, user):
        self.passwords_set[user] += 1
        self.next.passwords[user] = f"password-of-{next(self.history.numbers)}"
        self.commit(method, name=user, password=self.next.passwords[user])

    def add_user(self, user):
        self.next.roles[user] = set()
        self.set_password("UserAdd", user)
        for role in self.random.sample(ROLES, 2):
            self.toggle_role(user, role)

    def add_role(self, role):
        self.next.grants[role] = {}
        self.commit("RoleAdd", name=role)
        for _ in range(3):
            self.grant(role, **self.interval())

    def toggle_role(self, user, role):
        self.next.roles[user] ^= {role}
        if role in self.next.roles[user]:
            self.commit("UserGrantRole", user=user, role=role)
        else:
            self.commit("UserRevokeRole", name=user, role=role)

    def grant(self, role, key, range_end=b""):
        kinds = self.next.grants[role][key, range_end] = self.random.choice((0, 1, 2, 2))
        self.commit("RoleGrantPermission", name=role, perm={"permType": kinds, "key": key, "range_end": range_end})

    def change_user(self, user):
        used_up = self.passwords_set[user] == PASSWORDS_PER_NAME
        if not used_up and self.chance(0.6):
            self.set_password("UserChangePassword", user)
            return
        del self.next.passwords[user], self.next.roles[user]
        self.commit("UserDelete", name=user)
        self.add_user(f"user {next(self.history.numbers)}" if used_up else user)

    def change_role(self, role):
        grants = self.next.grants[role]
        if self.chance(0.03):
            del self.next.grants[role]
            for roles in self.next.roles.values():
                roles.discard(role)
            self.commit("RoleDelete", role=role)
            self.add_role(role)
        elif len(grants) < self.random.randint(2, 6):
            self.grant(role, **(self.interval() if self.chance(0.6) else self.span()))
        elif self.chance(0.3):
            self.grant(role, *self.random.choice(list(grants)))
        else:
            key, end = self.random.choice(list(grants))
            del grants[key, end]
            self.commit("RoleRevokePermission", role=role, key=key, range_end=end)

    def change(self):
        user = self.random.choice([user for user in self.next.passwords if user != ROOT.user])
        if self.chance(0.07):
            self.change_user(user)
        elif self.chance(0.5 if "root" in self.next.roles[user] else 0.04):
            self.toggle_role(user, "root")
        elif self.chance(0.4):
            self.toggle_role(user, self.random.choice(ROLES))
        else:
            self.change_role(self.random.choice(ROLES))
        self.write()  # Write a secret right after the change, which may have been a revocation.

    def change_while_a_follower_is_paused(self):
        """Pauses a follower during several changes.

        The follower then applies revocations, secrets and grants in one batch, among the calls that
        have waited for it.
        """
        api_client = self.random.choice(self.running_clients)
        status = api_client.ask("Status")
        if status.leader == status.header.member_id:
            return
        self.running_clients.remove(api_client)
        api_client.member.signal(signal.SIGSTOP)
        for _ in range(4):
            self.change()
        api_client.member.signal(signal.SIGCONT)
        self.running_clients.append(api_client)

    def run_round(self):
        if self.chance(0.2):
            self.change_while_a_follower_is_paused()
        self.change()
        for api_client in self.running_clients:
            api_client.ask("Range", key=KEYS[0])
            api_client.member.settled = self.history.proposed
        for _ in range(CALLS_PER_ROUND):
            assert self.history.progress.acquire(timeout=PATIENCE), "the callers stand still"

    def all_events(self):
        api_client, events = self.running_clients[0], []
        last = api_client.ask("Range", key=KEYS[0]).header.revision
        request = request_of("Watch", create_request={"key": OPEN, "range_end": OPEN, "start_revision": 1})
        with contextlib.closing(api_client.watch("Watch", request)) as responses:
            while not events or events[-1].kv.mod_revision < last:
                events += next(responses).events
        return events


def run_workload(program, seed, changes):
    with ThreadPoolExecutor(CALLERS + WATCHERS) as threads, contextlib.ExitStack() as stack:
        cluster = GrpcCluster()
        stack.callback(cluster.doCleanups)
        cluster.setUp()
        cluster.new_cluster("xyz", "--auto-compaction-retention=0", "--election-timeout=3000")
        history = History(cluster.start_members(program, program, program))
        stack.callback(setattr, history, "over", True)
        administrator = Administrator(history, seed)
        running = [threads.submit(kind(history, f"{seed} {number}").run)
                   for number, kind in enumerate([Caller] * CALLERS + [Watcher] * WATCHERS)]
        while history.proposed < changes and not any(thread.done() for thread in running):
            administrator.run_round()
        history.over = True
        for thread in running:
            while not thread.done():
                administrator.write()
            thread.result()
        return history, HistoryChecker(history.epochs, administrator.all_events())


def violations(history, checker):
    for call in history.calls:
        if violation := checker.violation_of(call):
            yield f"{violation}: {call}\nthe last of its epochs: {checker.epochs[call.settled:call.proposed + 1][-4:]}"
    for revision in checker.unauthorized_revisions(history.calls):
        yield f"written without the right: {checker.changes[revision]}\nin {checker.epochs[checker.epoch_of(revision)]}"
    secrets = {"password-of-"} | {call.answer.token for call in history.calls if hasattr(call.answer, "token")}
    for member in history.members:
        yield from (f"a secret in the log: {line}" for line in member.log.splitlines()
                    if any(word in line for word in secrets))


def coverage_gaps(history, checker):
    """Prints what was checked, and yields a message wherever the run covered too little."""
    table = defaultdict(Counter)
    for call in history.calls:
        table[call.access_path][call.outcome] += 1
    print(f"{'':32}", *(f"{outcome.value:>8}" for outcome in Outcome))
    for access_path, counts in sorted(table.items()):
        print(f"{access_path:32}", *(f"{counts[outcome]:8}" for outcome in Outcome))
    for access_path in ({*table, *map(" ".join, WAYS + WATCH_WAYS)} - {"root"}):
        refused = table[access_path][Outcome.DENIED] + table[access_path][Outcome.UNAUTHENTICATED]
        if not table[access_path][Outcome.SERVED] or not refused:
            yield f"too little: {access_path} was not both served and refused"
    for what, count, minimum in (("answers", len(history.calls), 5000), ("revisions", checker.last, 500),
                                 ("keys shown", checker.tally["keys shown"], 1000),
                                 ("answers whose right was changing", sum(map(checker.raced, history.calls)), 100)):
        print(f"{count} {what}")
        if count < minimum:
            yield f"too little: fewer than {minimum} {what}"
    unknown = Counter(call.answer for call in history.calls if call.outcome is Outcome.UNKNOWN)
    if unknown:
        print(f"not judged: {unknown}")
    if unknown.total() > len(history.calls) / 200:
        yield "too many errors that are no verdict on rights"


def undetected_faults(history, checker):
    """Falsifies the history as a faulty server would, and yields each fault that goes undetected."""
    served = [call for call in history.calls if call.outcome is Outcome.SERVED]
    # Simulate a server that applies each change too late, and one that confuses read and write
    # permissions.
    late, swapped = copy.copy(checker), copy.copy(checker)
    late.epochs = checker.epochs[1:] + checker.epochs[-1:]
    swapped.epochs = [replace(epoch, grants={role: {span: (1, 0, 2)[kinds] for span, kinds in grants.items()}
                                             for role, grants in epoch.grants.items()}) for epoch in checker.epochs]
    for how, falsified in (("one change late", late), ("read for write", swapped)):
        for kind in ("Range", "Put", "Txn", "Watch"):
            if not any(falsified.violation_of(call) for call in served if call.kind == kind):
                yield f"blind: {kind}, {how}"
    for access_path in {call.access_path for call in served}:
        calls = [call for call in served if call.access_path == access_path]
        if not checker.violation_of(replace(calls[0], login=calls[0].login._replace(password="an earlier one"))):
            yield f"blind: {access_path} serves the token of another password"
        for outcome in (Outcome.DENIED, Outcome.UNAUTHENTICATED):
            if not any(checker.violation_of(replace(call, outcome=outcome)) for call in calls):
                yield f"blind: {access_path} says {outcome.value} without a cause"
    read = copy.deepcopy(next(call for call in served if call.kind == "Range" and call.answer.kvs))
    read.answer.kvs[0].value = b"of a later revision"
    if not checker.violation_of(read):
        yield "blind: newer data under an older revision"
    put = next(call for call in served if call.kind == "Put")
    with_denied_put = [replace(call, outcome=Outcome.DENIED) if call is put else call for call in history.calls]
    if put.answer.header.revision not in checker.unauthorized_revisions(with_denied_put):
        yield "blind: a refused put takes effect"


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("build_dir", type=Path, help="with bin/holdfastd")
    parser.add_argument("source_dir", type=Path)
    parser.add_argument("--changes", type=int, default=600, help="of rights: more make a longer run")
    flags = parser.parse_args()
    load_api(flags.source_dir.resolve() / "api")
    history, checker = run_workload(flags.build_dir / "bin/holdfastd", SEED, flags.changes)
    found = [*violations(history, checker), *coverage_gaps(history, checker)] or list(undetected_faults(history, checker))
    print(*found[:10], f"{history.proposed} changes of rights, {len(found)} faults", sep="\n\n")
    return 1 if found else 0


if __name__ == "__main__":
    sys.exit(main())
