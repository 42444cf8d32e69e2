"""The failures and the manual's recovery procedures that make up the steps of the seeded test."""

import itertools
import signal

from recovery.deployment import REPLACED, Deployment, cluster_flag, restore_has
from recovery.machines import FORCE, MAIN_ZONE, Machine
from recovery.model import Data, Store, require
from recovery.operators import JOIN

BULK_PUTS, BULK_BYTES = 12, 250_000
NOTICE_SECONDS = 20  # A member must stop within this time once it can learn that it has to.
_zones = itertools.count(MAIN_ZONE + 1)


class Procedures(Deployment):
    # Membership changes (docs/run/recover.md).

    def spare(self) -> Machine:
        """Returns an empty machine. If there is none, it takes one from a replaced store."""
        unused = [one for one in self.machines if one not in self.store.members]
        taken = [one for old in self.replaced for one in old.present]
        machine = self.random.choice([one for one in unused if one not in taken]
                                     or [one for one in taken if one in unused][:1])
        self.reclaim(machine)
        return machine

    def reclaim(self, machine: Machine, wipe: bool = True) -> None:
        """Takes a machine from the replaced store that has it, and connects it again."""
        machine.wipe() if wipe else machine.kill()
        for old in self.replaced:
            old.absent.add(machine)
        self.replaced = [old for old in self.replaced if old.present]
        self.switch.move([machine], MAIN_ZONE, serves_clients=True)

    def fill_log(self) -> None:
        self.log_event("  a few megabytes are written")
        for _ in range(BULK_PUTS):
            self.change(self.store, "bulk", self.random.randbytes(BULK_BYTES // 2).hex())
        self.change(self.store, "bulk", None)

    def id_of(self, machine: Machine) -> str | None:
        return next((member for url, _, member in self.roles() if url == machine.peer), None)

    def announce(self, machine: Machine, *command: str) -> None:
        """Runs `member add` or `member replace` until the machine is listed."""
        self.wait(f"`member {command[0]}` succeeds", lambda: self.id_of(machine) or self.ctl(
            "member", *command, "--peer-urls", machine.peer))

    def configure(self, machine: Machine, state: str = JOIN) -> None:
        machine.settings = [cluster_flag(self.store.members), state,
                            f"--initial-cluster-token={self.store.token}"]

    def join(self, machine: Machine, interrupt: bool = False, state: str = JOIN) -> None:
        """Starts a member with an empty disk, and waits until it has its role."""
        self.configure(machine, state)
        interrupt = interrupt or self.chance(0.15)
        with self.switch.slow(self.chance() or interrupt):
            machine.boot()
            for _ in range(self.random.randint(1, 2) if interrupt else 0):
                self.wait(f"{machine} starts", machine.has_started_or_exited)
                self.observe(self.random.uniform(0, 0.3))
                if self.chance():
                    self.log_event(f"  {machine} is killed while it catches up, and restarted")
                    machine.kill()
                    machine.boot()
                else:
                    self.log_event(f"  {machine} loses its connections while it catches up")
                    self.switch.move([machine], next(_zones))
                    self.switch.move([machine], MAIN_ZONE)
            self.wait(f"{machine} has joined", lambda: "published" in machine.log)
            self.await_roles()
        self.check_members()

    def add(self, learner: bool = False, interrupt: bool = False) -> Machine:
        machine = self.spare()
        self.log_event(f"  {machine} is added as a {'learner' if learner else 'voter'}")
        self.announce(machine, "add", machine.name, *(["--learner"] if learner else []))
        (self.store.standbys if learner else self.store.voters).append(machine)
        self.join(machine, interrupt)
        return machine

    def remove(self, machine: Machine) -> None:
        self.log_event(f"  {machine} is removed")
        (self.store.voters if machine in self.store.voters else self.store.standbys).remove(machine)
        self.unlist(machine)
        machine.wipe()
        self.await_roles()

    def unlist(self, machine: Machine) -> None:
        self.wait("`member remove` succeeds", lambda: not (member := self.id_of(machine))
                  or self.ctl("member", "remove", member))

    def replace(self, lost: Machine, interrupt: bool = False) -> None:
        machine, member = self.spare(), self.wait("the members are listed",
                                                  lambda: self.id_of(lost))
        self.log_event(f"  {lost} is gone for good, and {machine} replaces it")
        lost.wipe()
        self.announce(machine, "replace", member)
        self.store.voters[self.store.voters.index(lost)] = machine
        self.join(machine, interrupt)

    def grow(self) -> None:
        while len(self.store.voters) < 3:
            self.add()

    def restart(self, machines: list[Machine]) -> None:
        for machine in machines:
            machine.kill()
        for machine in machines:
            machine.boot()

    def snapshot_disks(self) -> tuple[Store, dict]:
        """Returns the store as it is in the images, and the image of each member."""
        self.log_event(f"  the disks of {self.store.members} are snapshotted")
        self.check_members()
        then = self.store.copy()
        for member in then.members:
            member.kill()
        images = {member: member.take_image() for member in then.members}
        self.restart(then.members)
        return then, images

    # The loss of a store, and its successors.

    def isolate(self, machines: list[Machine]) -> None:
        self.switch.move(machines, next(_zones), serves_clients=False)

    def abandon(self, how: str = "", but: Machine | None = None) -> Store:
        """Makes the members of the current store fail. They may come back later."""
        old = self.store.copy(state=how or self.random.choice(["running", "killed", "paused"]))
        old.absent = {but} if but else set()
        self.log_event(f"  {old.present} are {'cut off' if old.state == 'running' else old.state}")
        self.store.absent.update(old.present)
        for member in old.present:
            if old.state == "killed":
                member.kill()
            elif old.state == "paused":
                member.signal(signal.SIGSTOP)
        if old.state != "paused":  # Paused members accept connections until the successor runs.
            self.isolate(old.present)
        if old.present:
            self.replaced.append(old)
        return old

    def switch_to(self, store: Store) -> None:
        """Makes `store` current. Until they have seen it, the applications may use either store."""
        for application in self.applications:
            application.follows = None
        self.store = store

    def succeed(self, data: Data, voters: list[Machine], **fields) -> None:
        self.switch_to(Store(self.store.number + 1, data.copy(), voters, **fields))

    def begin_history(self) -> None:
        """Checks that a new history begins with the right data, and writes to it."""
        self.check_members()
        for old in self.replaced:
            if any(member.zone == MAIN_ZONE for member in old.present):
                self.isolate(old.present)
        self.mark_history()
        self.write()

    def prepare_force(self, machine: Machine) -> None:
        """Stops the machine so that --force-new-cluster can be used on it.

        If its last start had the flag, the flag takes effect again only after a start without it.
        """
        machine.kill()
        if machine.disk.forced:
            self.isolate([machine])
            machine.boot()
            machine.should_run = False
            self.wait(f"{machine} starts without the flag", machine.has_started_or_exited)
            machine.kill()

    def force(self, survivor: Machine) -> None:
        """Forces a new cluster on `survivor`. Every other member must have been abandoned."""
        self.log_event(f"  store {self.store.number + 1} is forced on {survivor}")
        self.prepare_force(survivor)
        self.reclaim(survivor, wipe=False)
        self.succeed(survivor.disk.data, [survivor], token=self.store.token,
                     to_notify=survivor.disk.peers - {survivor})
        survivor.boot(FORCE)
        self.begin_history()
        if self.chance(0.4):
            flags = [FORCE] if self.chance(0.3) else []  # A flag that was left in place is ignored.
            self.log_event(f"  {survivor} crashes, and restarts with the flags {flags}")
            survivor.kill()
            survivor.boot(*flags)
        self.check_members()

    def lose_majority(self, survivor: Machine, how: str = "") -> None:
        self.check_members()
        old = self.abandon(how, but=survivor)
        self.force(survivor)
        if old.state == "running" and old.has_quorum():
            self.log_event(f"  {old} still takes writes")
            self.write(old)
            self.check_members(old)

    def restore_store(self, machines: list[Machine]) -> None:
        """Restores the newest backup as the successor of the current store, which must be down."""
        is_implied = self.in_backup.intersection(machines)
        # Clients may return from a presumed replacement, which store_choice_test.py covers.
        is_stated = self.chance(0.3) or not is_implied or bool(self.replaced)
        is_stated = is_stated and restore_has("--replace-source")
        options = ["--replace-source"] if is_stated else []
        self.log_event(f"  store {self.store.number + 1} is restored on {machines} with {options}")
        for machine in machines:
            self.reclaim(machine)
        self.succeed(self.backed_up, machines, token=f"restored-{self.store.number}",
                     to_notify=self.in_backup if is_stated else frozenset())
        self.restore(machines, self.store.token, *options)
        self.begin_history()

    # The return of a replaced store.

    def wake(self, old: Store) -> None:
        for member in old.present:
            if old.state == "paused":
                member.signal(signal.SIGCONT)
            elif old.state == "killed":
                member.boot()
        for member in old.present:
            self.wait(f"{member} starts", member.has_started_or_exited)
        old.state = "running"

    def show_to_clients(self, old: Store) -> None:
        """Lets the clients reach a replaced store, and for a while nothing else."""
        self.log_event(f"  {old} comes back, and clients can reach only replaced stores")
        self.wake(old)
        self.switch.move(self.store.present, serves_clients=False)
        self.switch.move(old.present, serves_clients=True)
        self.check_refusals(old)
        if self.chance():
            self.log_event("  the agent and the library restart")
            for application in self.active:
                application.restart(kill=False)
            self.check_refusals(old)
        self.switch.move(self.store.present, serves_clients=True)

    def can_find_store(self, member: Machine) -> bool:
        """Returns whether `member` or the current store has the address of the other.

        Otherwise the two never connect.
        """
        return member in self.store.to_notify or not member.disk.peers.isdisjoint(self.store.present)

    def reconnect(self, old: Store) -> None:
        """Heals the network between a replaced store and the current one."""
        finders = [member for member in old.present if self.can_find_store(member)]
        crashes, starts_late = self.chance(), self.chance()
        self.log_event(f"  {old} can reach the current store" + (", which restarts" if crashes else ""))
        if not (starts_late and finders == old.present):
            # Members that cannot find the current store depend on a notice from the others.
            self.wake(old)
        # A paused member may have had a notice waiting, and then it has exited already.
        must_stop = any(member.running() or old.state == "killed" for member in finders)
        for member in self.store.present if crashes else []:
            member.kill()
        self.switch.move(old.present, MAIN_ZONE)
        if crashes:
            self.restart(self.store.present)
        self.wake(old)
        for member in old.present if must_stop else []:
            self.wait(f"{member} of store {old.number} stops", lambda: not member.running(), "G8",
                      NOTICE_SECONDS)
            code = member.exit_code()
            require(code == 0 and REPLACED in member.log and (member.data / "replaced").exists(),
                    "G8", f"{member} exited with code {code}, but not as a replaced member:\n"
                    + member.last_errors())
        self.check_members()
        for member in old.present:
            member.kill()
        self.isolate(old.present)
        old.state = "stopped"
