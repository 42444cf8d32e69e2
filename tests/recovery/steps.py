"""The steps of the seeded test. Each arranges what it needs, so they can run in any order."""

import contextlib

from recovery.applications import Failure
from recovery.deployment import KEYS, ask, ctl, is_ready, read_all, restore_has
from recovery.machines import FORCE, Machine
from recovery.model import Store, require
from recovery.operators import JOIN, health
from recovery.procedures import NOTICE_SECONDS, Procedures

STEPS = {}
REPAIR_RESTARTS = 2


def step(method):
    STEPS[method.__name__] = method
    return method


class Steps(Procedures):
    def take(self, name: str) -> None:
        self.log_event(name)
        self.write()
        store, sleeps = self.store, self.chance()
        if sleeps:
            self.sleeper.stop(kill=False)
        STEPS[name](self)
        self.write()
        if sleeps:
            # The stopped agent cannot know that its last store was replaced.
            if self.store is not store:
                self.switch.move([one for old in self.replaced for one in old.present],
                                 serves_clients=False)
            self.sleeper.start()
        self.check()

    def finish(self) -> None:
        self.log_event("finally, all old members come back, and the store grows to three voters")
        for old in self.unstopped():
            self.reconnect(old)
        self.grow()
        self.check()

    def any_voter(self) -> Machine:
        """Returns one of three voters."""
        self.grow()
        return self.random.choice(self.store.voters)

    def unstopped(self) -> list[Store]:
        return [old for old in self.replaced if old.state != "stopped"]

    def any_replaced_store(self) -> Store:
        if not self.unstopped():
            self.lose_majority(self.any_voter())
            self.check()
        return self.random.choice(self.unstopped())

    def aftermath(self) -> None:
        """Randomly chooses what directly follows a force or a restore. The rest may come later."""
        self.check_applications()
        self.back_up()
        if self.unstopped() and self.chance(0.3):
            self.show_to_clients(self.unstopped()[-1])
        if self.chance(0.3):
            self.grow()
        if self.unstopped() and self.chance(0.4):
            self.reconnect(self.unstopped()[-1])

    # One member fails or joins.

    @step
    def lose_disk(self) -> None:
        member = self.any_voter()
        is_founder = self.store.number == 1 and self.store.members == self.machines[:3]
        state = "--initial-cluster-state=new" if self.chance() and is_founder else JOIN
        self.log_event(f"  {member} loses its disk, and starts with {state}")
        member.wipe()
        member.restarts_left = REPAIR_RESTARTS
        self.join(member, state=state)

    @step
    def put_one_back(self) -> None:
        member = self.any_voter()
        self.log_event(f"  {member} is put back to an older copy of its disk")
        member.kill()
        image = member.take_image()
        member.boot()
        self.write()
        self.check_members()
        member.put_back(image)
        # Both other members now have all that it acknowledged, so no election can lose those
        # writes.
        self.write()
        self.configure(member)
        member.restarts_left = REPAIR_RESTARTS
        member.boot()
        self.check_members()

    @step
    def replace_machine(self) -> None:
        self.replace(self.any_voter())

    @step
    def add_standby(self) -> None:
        """Adds a standby when the log contains a membership change and some megabytes."""
        self.remove(self.store.standbys[0] if self.store.standbys else self.add(learner=True))
        self.fill_log()
        self.add(learner=True)

    @step
    def interrupt_joiner(self) -> None:
        self.fill_log()
        if len(self.store.voters) < 3:
            self.add(interrupt=True)
        else:
            self.replace(self.any_voter(), interrupt=True)

    @step
    def fill_disk(self) -> None:
        member = self.random.choice(self.store.voters)
        self.log_event(f"  the quota of {member} is used up")
        member.stop()
        member.boot("--quota-backend-bytes=1")
        self.wait("NOSPACE is raised", lambda: "NOSPACE" in self.ctl("alarm", "list"))
        self.wait("no member reports that it is healthy",
                  lambda: all(health(one) == 503 for one in self.store.members), "G15")

        def is_rejected() -> bool:
            try:
                self.ctl("put", "k", "v")
            except Failure as failure:
                return "space exceeded" in str(failure)
            return require(False, "G15", "a put succeeded during NOSPACE")

        self.wait("a put is rejected for lack of space", is_rejected)
        self.change(self.store, self.random.choice(KEYS), None)
        self.wait("the history is compacted", lambda: [self.ctl("compact", "--all")])
        member.stop()
        member.boot()
        self.wait(f"{member} serves again", lambda: read_all(member))
        self.wait("the alarm is cleared", lambda: [self.ctl("alarm", "disarm")])

    @step
    def crash(self) -> None:
        """Kills and restarts some members and applications."""
        members = self.random.sample(self.store.members,
                                     self.random.randint(1, len(self.store.members)))
        self.log_event(f"  {members}, the agent and the library crash")
        self.restart(members)
        for application in self.active:
            application.restart(kill=True)

    # A majority is lost.

    @step
    def force_voter(self) -> None:
        self.lose_majority(self.any_voter())
        self.aftermath()

    @step
    def force_standby(self) -> None:
        if not self.store.standbys:
            self.add_standby()
        self.lose_majority(self.store.standbys[0])
        self.aftermath()
        self.grow()

    @step
    def force_laggard(self) -> None:
        """Forces a survivor that has missed writes, and the joining of one or all other members."""
        survivor, all_move = self.any_voter(), self.chance()
        for standby in self.store.standbys[:]:
            self.remove(standby)
        self.fill_log()  # After a crash, the survivor then takes a moment to replay its log.
        self.check_members()
        self.log_event(f"  {survivor} is cut off")
        self.store.absent.add(survivor)
        self.isolate([survivor])
        self.write()
        if all_move:
            for member in self.store.present:
                self.add()
                self.remove(member)
        else:
            self.add(learner=True)
        self.lose_majority(survivor)
        self.aftermath()

    @step
    def force_twice(self) -> None:
        """Forces twice. The second force continues the first, or is made on another survivor."""
        survivor = self.any_voter()
        other = self.random.choice([one for one in self.store.members if one is not survivor])
        self.lose_majority(survivor)
        if self.chance(0.7):
            self.check_applications()
            self.back_up()
        if self.chance():
            self.abandon()
            self.force(other)
        else:
            self.lose_majority(self.add() if self.chance() else survivor)
        self.aftermath()

    @step
    def old_members_reach_clients(self) -> None:
        """Lets clients reach the members of a replaced store, also during the following steps."""
        self.show_to_clients(self.any_replaced_store())

    @step
    def old_members_reach_store(self) -> None:
        self.reconnect(self.any_replaced_store())

    @step
    def go_back_on_purpose(self) -> None:
        """The operator prefers the data of a replaced store, and forces one of its members."""
        if not any(old.state == "stopped" for old in self.replaced):
            self.reconnect(self.any_replaced_store())
        old = self.random.choice([old for old in self.replaced if old.state == "stopped"])
        member = self.random.choice(old.present)
        if not member.disk.peers.isdisjoint(self.store.present):
            self.log_event(f"  a force on {member} is refused while the current store responds")
            self.prepare_force(member)
            self.switch.move([member], self.store.present[0].zone)
            disk = member.disk
            member.boot(FORCE)
            self.wait(f"{member} refuses the force", lambda: not member.running(), "G8",
                      NOTICE_SECONDS)
            require(member.exit_code() != 0, "G8", f"the force was not refused: {member.log}")
            member.disk = disk
        self.check_members()
        self.abandon()
        self.force(member)
        self.aftermath()

    # Restores (docs/run/backup.md).

    @step
    def force_then_restore(self) -> None:
        """The survivor's data turns out to be too old, so a backup is restored on its machine."""
        survivor = self.any_voter()
        self.back_up()
        self.lose_majority(survivor)
        if self.chance():
            self.check_applications()
        survivor.wipe()
        self.restore_store([survivor])
        self.aftermath()

    @step
    def restore_in_place(self) -> None:
        for member in self.store.members:
            member.wipe()
        self.restore_store(self.store.voters[:])
        self.aftermath()

    @step
    def restore_elsewhere(self) -> None:
        """The whole site is lost, and the backup is restored at a new address."""
        if not restore_has("--replace-source"):
            return
        machine = self.spare()
        self.check_members()
        self.abandon()
        self.restore_store([machine])
        self.aftermath()

    @step
    def restore_for_a_test(self) -> None:
        """Nothing that is done to a copy in a test environment may disturb production."""
        copy = self.staging
        if self.chance() and restore_has("--replace-source"):
            self.log_event("  a restore with --replace-source does not start while its source runs")
            self.ctl("backup", self.backups, "--full")
            self.back_up()
            self.restore([copy], "staging", "--replace-source")
            self.wait("the replacement fails to start", lambda: not copy.running(), "G8",
                      NOTICE_SECONDS)
            require(copy.exit_code() != 0, "G8", f"the start did not fail: {copy.log}")
        options = ["--copy"] if self.chance() and restore_has("--copy") else []
        self.log_event(f"  a copy is restored at another address with {options}")
        self.restore([copy], "staging", *options)
        self.check_restored(copy)
        if self.chance():
            self.log_event("  the copy is forced")
            copy.kill()
            copy.boot(FORCE)
        self.wait("the copy accepts a write", lambda: ctl([copy.client], "put", KEYS[0], "test"))
        self.log_event("  its machine is added to production by mistake, and removed again")
        self.announce(copy, "add", copy.name, "--learner")
        self.observe(1)
        self.unlist(copy)
        copy.wipe()

    # Disk snapshots.

    def write_what_is_lost(self) -> None:
        self.write()
        self.check_applications()
        self.back_up()

    def revert(self, then: Store, images: dict) -> None:
        """Starts the members that have an image, as a new history of the same store."""
        self.log_event(f"  {list(images)} are put back")
        for member in self.store.members:
            member.kill()
        self.switch_to(then)
        for member, image in images.items():
            member.put_back(image)
        self.restart(list(images))
        self.begin_history()

    @step
    def put_all_back(self) -> None:
        then, images = self.snapshot_disks()
        self.write_what_is_lost()
        self.revert(then, images)

    @step
    def put_back_before_force(self) -> None:
        """The snapshots are from before one or two forces, so the operator forces once more."""
        then, images = self.snapshot_disks()
        for _ in range(self.random.randint(1, 2)):
            if len(self.store.members) == 1:
                self.add()
            self.lose_majority(self.random.choice(self.store.members))
            self.write_what_is_lost()
        self.check_members()
        self.abandon("killed")
        self.log_event(f"  {then.members} are put back")
        for member, image in images.items():
            self.reclaim(member)
            member.put_back(image)
        self.isolate(then.members)
        then.state = "killed"
        self.replaced.append(then)
        if self.chance():
            self.show_to_clients(then)
            for member in then.members:
                member.kill()
            self.isolate(then.members)
            then.state = "killed"
        self.force(self.random.choice(then.voters))
        self.aftermath()

    @step
    def put_majority_back(self) -> None:
        """Reverts all disks but one, which the manual forbids. That member returns later."""
        unreverted, lost_is_longer = self.any_voter(), self.chance()
        then, images = self.snapshot_disks()
        for number in range(100 if lost_is_longer else 0):
            self.change(self.store, "filler", str(number))
        self.write_what_is_lost()
        self.check_members()
        del images[unreverted]
        then.absent.add(unreverted)
        self.revert(then, images)
        for number in range(0 if lost_is_longer else 100):
            self.change(self.store, "filler", str(number))
        self.check_applications()
        if self.chance(0.3):
            self.log_event("  they restart")
            self.restart(then.present)
        self.check_members()
        self.log_event(f"  {unreverted} returns with a {'longer' if lost_is_longer else 'shorter'} log")
        self.configure(unreverted)
        unreverted.boot()
        self.wait(f"{unreverted} exits", lambda: self.has_left_silently(unreverted), "G13",
                  NOTICE_SECONDS)
        require(unreverted.exit_code() == 1, "G13",
                f"{unreverted} did not exit with code 1: {unreverted.log}")
        then.absent.clear()
        unreverted.restarts_left = REPAIR_RESTARTS
        unreverted.boot()
        self.check_members()

    def has_left_silently(self, unreverted: Machine) -> bool:
        """Returns whether a member with a lost history has exited.

        Until then, it must serve nothing.
        """
        with contextlib.suppress(Failure):
            found = ask(unreverted, lambda client: client.get("/config/", patience=0.5)).values
            self.store.data.check_config(found, "G1", f"a linearizable read on {unreverted}")
        require(not is_ready(unreverted), "G15", f"{unreverted} reports ready with a lost history")
        return not unreverted.running()
