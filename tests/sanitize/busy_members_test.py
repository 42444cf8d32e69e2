#!/usr/bin/env python3
"""Takes real members through kills, a snapshot and a rollout while many kinds of calls overlap.

busy_members_test.py BUILD_DIR SOURCE_DIR [TEST...]
(built: holdfastd, holdfastctl, holdfast-agent, holdfast_c)

A sanitizer reports only what happens in a run, so `./dev sanitize` needs threads that really meet.
The members stop cleanly at the end, which lets LeakSanitizer look at them.
"""

import contextlib
import http.client
import itertools

from agent.agents import Loops, await_result, main, prefix
from agent.calls import Refusal, Stream, span
from harness.members import ENTRIES_KEPT
from harness.members import Refusal as HttpRefusal
from harness.waiting import eventually
from server.rollouts.staged import Staged

ROOT = {"name": "root", "password": "secret"}
# The errors of a call to a member that is down, or whose leader is.
OUTAGE = (Refusal, HttpRefusal, OSError, http.client.HTTPException)
CALLS_AT_ONCE = 250
REPORTS_AT_ONCE = 12
ROUNDS = 5  # After each event, every kind of call succeeds this often.


class BusyMembers(Staged):
    def setUp(self):
        super().setUp()
        self.stage("--watch-time=0s", size=3)
        self.ctl("user", "add", "root:secret")
        self.ctl("auth", "enable")
        self.login = ["--user=root:secret"]
        self.token = self.store.token = self.store.ask("Authenticate", **ROOT).body.token
        self.settle()
        self.clients = {member: self.client(member.client, self.token) for member in self.members}
        self.numbers, self.acknowledged = itertools.count(), {}

    def on_any_member(self, call):
        """Returns a step for Loops, which tries one member after the other until `call` works."""
        members = itertools.cycle(self.members)
        return lambda: eventually(lambda: call(next(members)) or True, call.__name__,
                                  tolerate=OUTAGE)

    def write(self, member):
        key = f"/data/{next(self.numbers)}"
        self.acknowledged[key] = self.clients[member].put_all({key: "v", "/hot/a": key * 200})

    def read(self, member):
        self.clients[member].get("/hot/")
        self.clients[member].local("/data/", limit=20)

    def watch(self, member):
        with contextlib.closing(self.clients[member].watches()) as stream:
            stream.ask("/hot/", prev_kv=True)
            if stream.next().canceled:
                raise ConnectionError("the member cannot serve a watch yet")
            self.write(member)
            stream.next()

    def log_in(self, member):
        token = member.call("auth/authenticate", **ROOT)["token"]
        member.call("auth/user/list", token)

    def change_permissions(self, member):
        client, role = self.clients[member], f"role-{next(self.numbers)}"
        client.ask("RoleAdd", name=role)
        client.ask("RoleGrantPermission", name=role, perm={"permType": "READ", **span("/hot/")})
        client.ask("RoleDelete", role=role)

    def use_a_lease(self, member):
        client = self.clients[member]
        lease = client.ask("LeaseGrant", TTL=2).body.ID  # Nothing revokes it, so it expires.
        client.put(f"/leased/{lease}", "v", lease=lease)
        with contextlib.closing(Stream(client, "LeaseKeepAlive")) as stream:
            stream.send(ID=lease)
            stream.next()

    def report(self, member):
        """Reports as a fleet of mirrors does, and lists them in between."""
        client, mirror = self.clients[member], {"prefix": b"/hot/", "link": "live"}
        responses = [client.begin("Report", client_id=f"mirror-{number}", name="fleet",
                                  prefixes=[mirror]) if number % 4 else client.begin("Clients")
                     for number in range(REPORTS_AT_ONCE)]
        for response in responses:
            response()

    def monitor(self, member):
        member.metrics()
        member.call("holdfast/overview", self.token)

    def maintain(self, member):
        client = self.clients[member]
        client.parts("Snapshot")
        client.ask("HashKV")

    def current_leader(self):
        def leads(member):
            status = member.status(self.token)
            return status.get("leader") == status["header"]["member_id"]

        running = [one for one in self.members if one.process.poll() is None]
        return eventually(lambda: next(filter(leads, running), None), "a leader")

    def outrun_the_log(self, member):
        """Writes until the log no longer has the entries that a stopped member needs."""
        def index():
            return int(member.status(self.token)["raftIndex"])

        def has_given_up():
            return any(name.startswith("holdfast_peer_active") and not value
                       for name, value in member.metrics().items())

        # Until then, the leader keeps the entries for that member.
        eventually(has_given_up, "the leader to count the stopped member as unreachable")
        enough = index() + ENTRIES_KEPT + 300
        while index() < enough:
            for response in [self.clients[member].begin("Put", key=b"/filler")
                             for _ in range(CALLS_AT_ONCE)]:
                with contextlib.suppress(Refusal):
                    response()

    def test_no_acknowledged_write_is_lost_and_every_member_stops_cleanly(self):
        agent = self.new_agent(prefix(), prefix("/data/", policy="latest"),
                               credentials={"user": "root", "password": "secret"}).start()
        reader = agent.client(self.token)
        await_result(lambda: reader.get("/config/a").value == "old")
        watch = reader.watch("/data/", start_revision=self.store.put("/start", "") + 1)
        calls = (self.write, self.write, self.read, self.watch, self.log_in,
                 self.change_permissions, self.use_a_lease, self.report, self.monitor,
                 self.maintain)
        with Loops(*map(self.on_any_member, calls), pace=0.02) as loops:
            loops.await_progress(ROUNDS)
            self.ctl(*self.login, "put", "--staged", "--no-wait", "/config/a", "new")
            for _ in range(3):
                leader = self.current_leader()
                leader.kill()
                loops.await_progress(ROUNDS)
                leader.start()
                self.settle()
            await_result(lambda: reader.get("/config/a").value == self.stored() == "new")

            behind = self.current_leader()
            behind.stop()
            self.outrun_the_log(self.current_leader())
            behind.start()
            behind.await_log("installing a snapshot")
            self.settle()
            loops.await_progress(ROUNDS)

        revision = max(self.acknowledged.values())
        seen = {key: at for at, key, _ in watch.events(revision)}
        self.assertEqual({key: seen.get(key) for key in self.acknowledged}, self.acknowledged)
        await_result(lambda: self.store.ask("Compact", revision=revision, physical=True))
        self.settle()
        for client in self.clients.values():
            self.assertLessEqual(self.acknowledged.keys(), client.local("/data/").values.keys())
            client.ask("Defragment")
        agent.stop()
        for member in self.members:
            member.stop()


if __name__ == "__main__":
    main()
