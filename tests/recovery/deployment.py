"""A store with its applications and backups, and the checks that the seeded test makes on them."""

import contextlib
import dataclasses
import functools
import itertools
import random
import time

from agent.agents import ENVIRONMENT, Loops, run
from agent.calls import Client
from harness.waiting import PATIENCE, WaitTimeout, eventually
from recovery.applications import (PACE, AgentApplication, Downgraded, Failure, LibraryApplication,
                                   as_failure, use)
from recovery.machines import Machine, Switch
from recovery.model import CONFIG, MARKER, Data, Store, Violation, require, store_number
from recovery.operators import health

MACHINES = "abcdefgh"
KEYS = [f"{CONFIG}{number}" for number in range(12)]
REPLACED = "was replaced by"
CALL_SECONDS = 3
FRESH_SECONDS = 5


def ask(machine: Machine, call):
    """Calls a member at its own port, which bypasses any partition."""
    with contextlib.closing(Client(machine.client)) as client, as_failure():
        return call(client)


def read_all(machine: Machine, **fields):
    return ask(machine, lambda client: client.get("/", patience=CALL_SECONDS, **fields))


def is_ready(machine: Machine) -> bool:
    return health(machine, "/readyz?exclude=non_learner") == 200


def cluster_flag(machines: list[Machine]) -> str:
    return "--initial-cluster=" + ",".join(f"{one.name}={one.peer}" for one in machines)


def ctl(addresses, *words) -> str:
    done = run("holdfastctl", "--endpoints=" + ",".join(addresses), *words)
    if done.returncode != 0:
        raise Failure(f"holdfastctl {words[0]} exited with {done.returncode}: {done.stderr}")
    return done.stdout


@functools.cache
def restore_has(option: str) -> bool:
    """Returns whether `snapshot restore` has the option.

    Releases up to 0.13.0 lack --copy and --replace-source.
    """
    return option in run("holdfastctl", "snapshot", "restore", "--help").stdout


class Deployment:
    """The machines, applications and backups of one run of the seeded test.

    `store` is the store that the operator chose last, and `replaced` lists the others.
    """

    def __init__(self, test, seed: str) -> None:
        self.random, self.story = random.Random(seed), []
        self._began, self._histories = time.monotonic(), itertools.count(1)
        # Maps each incarnation to the number of the store in which it was seen.
        self._incarnations = {}
        self.switch = test.enterContext(Switch())
        flags = ["--heartbeat-interval=50", "--election-timeout=500",
                 *self.random.choice([[], ["--snapshot-count=100"]])]
        self.machines = [Machine(test, name, self.switch, flags) for name in MACHINES]
        # No client knows the addresses of these two.
        self.scratch = Machine(test, "scratch", self.switch, flags)
        self.staging = Machine(test, "staging", self.switch, flags)
        self.store, self.replaced = Store(1, Data(), self.machines[:3]), []
        self.endpoints = [machine.front for machine in self.machines]
        self.active = [AgentApplication(test, "agent", self.endpoints),
                       LibraryApplication(test, "library", self.endpoints)]
        # This one is stopped during half of the steps, and then starts from its disk cache.
        self.sleeper = AgentApplication(test, "second-agent", self.endpoints)
        self.applications = [*self.active, self.sleeper]
        self.backups = test.folder / "backups"
        self.backed_up = Data()
        # The members that are recorded in every file of the newest backup generation.
        self.in_backup = frozenset()
        self.traffic = Loops(*(functools.partial(use, one) for one in self.active), pace=PACE)

    def found(self) -> None:
        for member in self.store.members:
            member.settings = [cluster_flag(self.store.members), "--initial-cluster-token=first"]
            member.boot()
        self.mark_history()
        for application in self.applications:
            application.start()
        self.check()

    def log_event(self, event: str) -> None:
        self.story.append(f"{time.monotonic() - self._began:6.1f} s  {event}")
        print(self.story[-1], flush=True)

    def chance(self, probability: float = 0.5) -> bool:
        return self.random.random() < probability

    def wait(self, what: str, attempt, guarantee: str = "G13", seconds: float = PATIENCE):
        """Repeats `attempt` until it returns something true, and supervises the store meanwhile."""
        failure = ""

        def supervised():
            nonlocal failure
            self.supervise()
            try:
                return attempt()
            except Failure as error:
                failure = f"; the last error was: {error}"

        try:
            return eventually(supervised, patience=seconds, interval=0.03)
        except WaitTimeout as timeout:
            raise Violation(guarantee, f"waited {seconds} s in vain until {what}{failure}") from timeout

    def observe(self, seconds: float) -> None:
        """Waits for `seconds`, to give a failure the time to appear."""
        end = time.monotonic() + seconds
        self.wait("the time has passed", lambda: time.monotonic() > end)

    def supervise(self) -> None:
        """Restarts a member that exits to rebuild itself, as systemd does. No other may exit."""
        # This raises any violation that the background calls have found.
        self.traffic.until(lambda: True)
        for member in self.store.present:
            if not member.should_run or member.running():
                continue
            code = member.exit_code()
            if code != 1 or member.restarts_left == 0:
                raise Violation("G8" if REPLACED in member.log else "G13",
                                f"{member} of the current store exited with code {code}:\n"
                                + member.last_errors())
            self.log_event(f"  {member} has exited with code 1, and is restarted")
            member.restarts_left -= 1
            member.boot()

    def ctl(self, *words) -> str:
        return ctl([one.client for one in self.store.present if one.running()], *words)

    def change(self, store: Store, key: str, value: str | None) -> None:
        """Puts or deletes a key, and repeats that until it is acknowledged."""
        def call(client: Client):
            if value is None:
                return client.ask("DeleteRange", key=key.encode(), patience=CALL_SECONDS)
            return client.put(key, value, patience=CALL_SECONDS)

        members = itertools.cycle([one for one in store.present if one.running()])
        self.wait(f"{store} accepts a write", lambda: ask(next(members), call))
        if value is None:
            store.data.config.pop(key, None)
        elif key.startswith(CONFIG):
            store.data.config[key] = value

    def write(self, store: Store | None = None) -> None:
        for _ in range(self.random.randint(0, 5)):
            self.change(store or self.store, self.random.choice(KEYS),
                        None if self.chance(0.25) else f"{self.random.getrandbits(32):x}")
        self.change(store or self.store, KEYS[0], f"{self.random.getrandbits(32):x}")

    def mark_history(self) -> None:
        self.change(self.store, MARKER, f"{self.store.number}.{next(self._histories)}")

    def check_members(self, store: Store | None = None) -> None:
        """Checks that every member becomes ready and has the data. Records what its disk holds."""
        store = store or self.store
        for member in store.present:
            expected = store.data.copy()
            self.wait(f"{member} is ready", lambda: is_ready(member))
            with contextlib.suppress(Failure):
                expected.check(read_all(member, serializable=True).body.kvs,
                               "G15" if member.restarts_left else "G1",
                               f"a local read on {member}, which reports ready,")
            response = self.wait(f"{member} serves a linearizable read", lambda: read_all(member))
            expected.check(response.body.kvs, "G1", f"a linearizable read on {member}")
            member.disk = dataclasses.replace(member.disk, data=expected,
                                              peers=frozenset(store.members))
            # A restored store can serve reads just before it has an incarnation.
            if incarnation := response.trailers.get("holdfast-incarnation"):
                number = self._incarnations.setdefault(incarnation, store.number)
                require(number == store.number, "G1",
                        f"{store} may have lost writes, but has the incarnation of store {number}")

    def roles(self) -> list[tuple[str, str, str]]:
        """Returns the peer URL, the role and the id of each member."""
        rows = [line.split(", ") for line in self.ctl("member", "list").splitlines()]
        return [(row[3], row[-1], row[0]) for row in rows]

    def await_roles(self) -> None:
        wanted = sorted([(one.peer, "voter") for one in self.store.voters]
                        + [(one.peer, "learner") for one in self.store.standbys])
        self.wait(f"the voters are {self.store.voters} and the learners {self.store.standbys}",
                  lambda: sorted(row[:2] for row in self.roles()) == wanted)

    def check_applications(self) -> None:
        """Checks that every application reads, mirrors and writes the current store.

        Each of them has then seen that store.
        """
        store = self.store
        for one in self.applications:
            if not one.running:
                continue
            found = self.wait(f"the {one.name} serves a linearizable read", one.read)
            is_older = store_number(found.get(MARKER)) < store.number
            store.data.check_config(found, "G8" if is_older else "G1",
                                    f"a linearizable read of the {one.name}")

            def is_fresh() -> bool:
                values, age = one.read_mirror()
                if values != store.data.config or age is None or age > FRESH_SECONDS:
                    raise Failure(f"it has history {values.get(MARKER)}, at the age {age}")
                return True

            self.wait(f"the mirror of the {one.name} is fresh", is_fresh)
            if isinstance(one, AgentApplication):
                self.wait(f"the {one.name} trusts its mirror", one.reads_from_mirror)
            one.follows = store
            store.data.ledger.add(self.wait(f"the {one.name} can write", one.put_new_key))

    def back_up(self) -> None:
        expected = self.store.data.copy()
        written = self.wait("a backup succeeds",
                            lambda: [ctl(self.endpoints, "backup", self.backups, "--keep=2")])[0]
        members = frozenset(self.store.members)
        self.in_backup = members if "-full-" in written else members & self.in_backup
        self.backed_up = expected

    def restore(self, machines: list[Machine], token: str, *options: str) -> None:
        """Restores the newest backup on these machines, and starts them."""
        settings = [cluster_flag(machines), f"--initial-cluster-token={token}"]
        for machine in machines:
            machine.wipe()
            machine.settings = settings
            machine.run(["holdfastctl", "snapshot", "restore", self.backups, "--name", machine.name,
                         "--data-dir", machine.data, "--initial-advertise-peer-urls", machine.peer,
                         *settings, *options], ENVIRONMENT)
            require(machine.exit_code() == 0, "G15", f"a backup does not restore: {machine.log}")
        for machine in machines:
            machine.boot()

    def check_restored(self, machine: Machine) -> None:
        def read():
            require(machine.running(), "G15", f"a restored member has exited: {machine.log}")
            return read_all(machine)

        records = self.wait(f"the backup is restored on {machine}", read).body.kvs
        marker = next((one.value.decode() for one in records if one.key == MARKER.encode()), None)
        is_older = store_number(marker) < store_number(self.backed_up.config[MARKER])
        self.backed_up.check(records, "G8" if is_older else "G15", "the newest backup")

    def check_backups(self) -> None:
        verified = run("holdfastctl", "backup", "verify", self.backups)
        require(verified.returncode == 0, "G15", f"the backups are damaged: {verified}")
        self.restore([self.scratch], "scratch")
        self.check_restored(self.scratch)
        self.scratch.wipe()

    def check(self) -> None:
        """Runs all checks. It is called after each step."""
        self.await_roles()
        self.check_applications()
        self.check_members()
        for member in self.store.voters:
            self.wait(f"{member} is healthy", lambda: health(member) == 200)
            member.restarts_left = 0
        self.back_up()
        self.check_backups()

    def check_refusals(self, old: Store) -> None:
        """Checks that every call fails with the reason while only replaced stores are reachable."""
        def is_refused(who: str, call) -> bool:
            try:
                call()
            except Downgraded:
                return True
            except Failure as failure:
                # Without a quorum, the old store may fail a call for that reason first.
                if REPLACED in str(failure) or not old.has_quorum():
                    return True
                raise
            raise Violation("G8", f"{who} succeeded on {old} after it had seen store "
                                  f"{self.store.number}")

        calls = {"holdfastctl backup": lambda: ctl(self.endpoints, "backup", self.backups)}
        for one in self.active:
            calls = {f"a put of the {one.name}": one.put_new_key,
                     f"a linearizable read of the {one.name}": one.read, **calls}
        for who, call in calls.items():
            self.wait(f"{who} fails with '{REPLACED}'", lambda: is_refused(who, call), "G8")
