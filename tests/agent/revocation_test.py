#!/usr/bin/python3
"""Tests revocations, rotations, crashes, reboots, overrides, outages and an empty store in any order.

Auth is on. A fail-closed prefix is read through an agent, by a service that uses the library, and
by a second service that connects to the agent. Each key's value counts its changes. The test checks
these properties:
- No reader sees a key return to an older value, and no denied token is admitted again.
- While the store is healthy, every change eventually applies to each reader and each token.
- No response is older than the age that it reports.
- Every reader and every valid token is served in an outage, once the clock is synchronized.
- A caller without a token is never admitted.

Each action runs once, in a random order. HOLDFAST_MINUTES repeats that for the given time.

revocation_test.py BUILD_DIR SOURCE_DIR [TEST...]
"""

import collections
import contextlib
import hashlib
import os
import shutil
import signal
import time
import uuid

from agent.agents import BUILD, SOURCE, await_result, holdfastctl, main, prefix
from agent.calls import Client, Refusal, fetch
from agent.rights_test import EDGE, WithUsers
from agent.service import Service
from harness.waiting import eventually

# These are too few keys to trigger the default guard.
KEYS = [f"/secrets/{number}" for number in range(6)]
FORCED = "/secrets/forced"
POLICY = prefix("/secrets/", policy="fail-closed", max_age="4h", at_least="estimated")
TOKENS_MAX = 6


class Revocations(WithUsers):
    def setUp(self) -> None:
        super().setUp()
        self.start_store_with_users(3)
        self.store.delete("/secrets/")
        self.writes = {key: [(None, 0.0)] for key in KEYS}  # Each value, and when it was acknowledged.
        # For each reader and key, the index in `writes` of the last value seen.
        self.seen = collections.defaultdict(int)
        self.tokens, self.revoked, self.users = {}, collections.deque(maxlen=TOKENS_MAX), 0
        self.counts = collections.Counter()
        for key in KEYS:
            self.change(key)

        self.machine = self.folder / "machine"
        self.machine.mkdir()
        self.boot()
        self.synchronize()
        self.subject = self.new_agent(POLICY, credentials=EDGE)
        self.by_token = self.subject.listen(readers="by-token")
        socket = self.subject.listen(address=f"unix://{self.folder}/agent.sock")
        self.services = {
            "library": Service(self, BUILD, SOURCE, credentials=EDGE, prefixes=[POLICY],
                               endpoints=[member.client for member in self.members]),
            "behind": Service(self, BUILD, SOURCE, prefixes=[POLICY], endpoints=[socket])}
        self.processes = {"agent": self.subject, **self.services}
        for name, process in self.processes.items():
            process.environment.update(LD_PRELOAD=f"{BUILD}/tests/agent/libfake_machine.so",
                                       FAKE_MACHINE=str(self.machine))
            if name != "agent":
                process.settings["disk_dir"] = str(self.folder / name)
                process.settings["prefixes"] = [{**POLICY, "startup_wait": "60s"}]
            process.start()
            process.settings["prefixes"] = [POLICY if name == "agent" else {**POLICY, "startup_wait": "1s"}]
        for name in self.processes:
            eventually(lambda: any((self.directory(name)).glob("*.good")))
        self.add_token()

    def directory(self, name: str):
        return self.subject.disk if name == "agent" else self.folder / name

    def boot(self) -> None:
        (self.machine / "boot_id").write_text(f"{uuid.uuid4()}\n")
        (self.machine / "synchronized").unlink(missing_ok=True)

    def synchronize(self) -> None:
        (self.machine / "synchronized").touch()

    # --- Checks ---

    def read_at_agent(self, key: str, token: str | None = None) -> dict:
        address = self.subject.address if token is None else self.by_token
        with contextlib.closing(Client(address, token or "")) as client:
            try:
                response = client.get(key, serializable=self.random.random() < 0.9)
            except Refusal as refusal:
                return {"error": f"{refusal.code}: {refusal.text}"}
        age = None if response.age_unknown else response.age_ms / 1000
        return {"value": response.value, "max_age": age, "source": response.source}

    def read(self, name: str, key: str) -> bool | None:
        """Returns whether the reader has the newest value, or None if the read fails."""
        asked = time.monotonic()
        response = self.read_at_agent(key) if name == "agent" else self.services[name].local(key)
        self.last = (name, key, response)
        if "error" in response:
            return None
        values = [value for value, _ in self.writes[key]]
        # A missing key could reflect any of its deletions, so assume the earliest possible one.
        self.assertIn(response["value"], values[self.seen[name, key]:], f"{name} went back on {key}")
        index = self.seen[name, key] = values.index(response["value"], self.seen[name, key])
        latest = len(values) - 1 - values[::-1].index(response["value"])
        if latest + 1 < len(values) and response["max_age"] is not None:
            self.assertGreaterEqual(response["max_age"], asked - self.writes[key][latest + 1][1], self.last)
        self.counts["reads"] += 1
        return index + 1 == len(values) or response["value"] == values[-1]

    def assert_valid_readers_are_served(self) -> None:
        for name in self.processes:
            for key in KEYS:
                self.assertIsNotNone(self.read(name, key), self.last)
        for user, token in self.tokens.items():
            self.assertNotIn("error", self.read_at_agent(KEYS[0], token), user)
        self.assert_invalid_tokens_are_denied()

    def assert_invalid_tokens_are_denied(self) -> None:
        for token in ("", "made up", *self.revoked):
            self.assertIn("error", self.read_at_agent(KEYS[0], token), f"the token '{token}' got in")

    def await_all_readers(self) -> None:
        for name in self.processes:
            for key in KEYS:
                try:
                    eventually(lambda: self.read(name, key))
                except AssertionError as error:
                    error.add_note(f"the last read: {self.last}")
                    raise
                self.seen[name, key] = len(self.writes[key]) - 1
        for token in self.tokens.values():
            eventually(lambda: "error" not in self.read_at_agent(KEYS[0], token))
        self.assert_valid_readers_are_served()

    # --- Actions that need a healthy store ---

    def change(self, key: str = "") -> None:
        """Revokes a key, or rotates it."""
        key = key or self.random.choice(KEYS)
        others = sum(self.writes[other][-1][0] is not None for other in KEYS if other != key)
        deletes = self.writes[key][-1][0] is not None and others > 1 and self.random.random() < 0.4
        value = None if deletes else str(len(self.writes[key]))
        await_result(lambda: self.store.delete(key) if deletes else self.store.put(key, value))
        self.writes[key].append((value, time.monotonic()))

    def crash_right_after_a_change(self) -> None:
        name, key = self.random.choice(list(self.processes)), self.random.choice(KEYS)
        for _ in range(2):  # The second change comes too soon to get a cache file of its own.
            self.change(key)
            eventually(lambda: self.read(name, key))
        self.processes[name].kill()
        self.kill_store()
        self.processes[name].start()
        self.assert_valid_readers_are_served()
        self.restart_store()

    def import_many_and_remove_them(self) -> None:
        await_result(lambda: self.store.put_all({f"/secrets/many/{i}": "x" * 500 for i in range(100)}))
        self.change()
        self.await_all_readers()
        await_result(lambda: self.store.delete("/secrets/many/"))
        self.change()

    def add_token(self) -> None:
        self.users += 1
        user = f"user-{self.users}"
        self.store.ask("UserAdd", name=user, password=f"password of {user}")
        self.store.ask("UserGrantRole", user=user, role="bob")
        self.tokens[user] = self.login(user)
        eventually(lambda: "error" not in self.read_at_agent(KEYS[0], self.tokens[user]))

    def revoke_an_idle_token_before_an_outage(self) -> None:
        self.add_token()
        user, file = self.random.choice(list(self.tokens)), self.subject.disk / "agent.readers"
        token = self.tokens.pop(user)
        while len(self.tokens) < 2:
            self.add_token()
        self.await_all_readers()
        self.assertNotIn("error", self.read_at_agent(KEYS[0], token))
        method, fields = self.random.choice([
            ("UserDelete", {"name": user}), ("EndTokens", {"user": user}),
            ("UserChangePassword", {"name": user, "password": "another"})])
        self.store.ask(method, **fields)
        self.change()
        # The agent has to find out by itself. Its file shows when it has.
        digest = hashlib.sha256(token.encode()).digest()
        eventually(lambda: b"invalid auth token" in file.read_bytes().rpartition(digest)[2][:100])
        self.revoked.append(token)
        self.outage()

    def set_or_clear_an_override(self) -> None:
        name = self.random.choice(list(self.processes))
        command = ("cache", "override", self.directory(name), "--prefix", "/secrets/")
        if any(self.directory(name).glob("*.override.json")):
            holdfastctl(*command, "--clear")
        else:
            holdfastctl(*command, "--put", f"{FORCED}=1", "--note", "forgotten")
        self.change()

    def change_while_a_member_is_silent(self) -> None:
        member = self.random.choice(self.members[1:])
        member.signal(signal.SIGSTOP)
        self.change()
        self.await_all_readers()
        member.signal(signal.SIGCONT)
        self.settle()

    # --- Actions that can run at any time ---

    def crash(self) -> None:
        process = self.random.choice(list(self.processes.values()))
        process.kill()
        process.start()

    def restart_the_agent(self) -> None:
        self.subject.stop()
        self.subject.start()

    def reload_the_agent(self) -> None:
        self.subject.reload()
        self.subject.await_predecessors()

    def reboot(self) -> None:
        for process in self.processes.values():
            process.kill()
        self.boot()
        for process in self.processes.values():
            process.start()
        if self.read("agent", KEYS[0]) is None:
            self.counts["unknown ages"] += 1
            probe = fetch(self.subject.address, "/readyz").text
            self.assertTrue("until the clock is synchronized" in probe or self.read("agent", KEYS[0]) is not None, probe)
        self.assert_invalid_tokens_are_denied()
        self.synchronize()
        for name in self.processes:
            eventually(lambda: self.read(name, KEYS[0]) is not None)

    def replace_the_pod(self) -> None:
        self.services["behind"].kill()
        shutil.rmtree(self.directory("behind"))
        self.services["behind"].settings["prefixes"][0]["startup_wait"] = "60s"
        self.services["behind"].start()
        self.services["behind"].settings["prefixes"][0]["startup_wait"] = "1s"
        eventually(lambda: any(self.directory("behind").glob("*.good")))

    # --- Actions during an outage ---

    def inject_faults(self) -> None:
        self.assert_valid_readers_are_served()
        kinds = [self.crash, self.crash, self.restart_the_agent, self.reload_the_agent, self.reboot,
                 self.replace_the_pod]
        for fault in self.random.sample(kinds, 2):
            self.trace.append(fault.__name__)
            self.counts[fault.__name__ + " without the store"] += 1
            fault()
            self.assert_valid_readers_are_served()

    def outage(self) -> None:
        down = self.members if self.random.random() < 0.7 else self.members[:2]
        for member in down:
            member.kill()
        self.inject_faults()
        self.kill_store()
        self.restart_store()

    def reboot_in_an_outage(self) -> None:
        self.kill_store()
        self.reboot()
        self.assert_valid_readers_are_served()
        self.restart_store()

    def empty_store(self) -> None:
        """Starts the members as if their volumes were not mounted.

        With or without auth, they then form a different cluster.
        """
        self.kill_store()
        with_auth, flags = self.random.random() < 0.5, [member.flags for member in self.members]
        for member in self.members:
            member.data.rename(f"{member.data}.away")
            member.flags = [flag for flag in member.flags if with_auth or "root-password" not in flag]
            member.start()
        self.subject.await_rejected_or_denied()
        self.inject_faults()
        self.kill_store()
        for member, its_flags in zip(self.members, flags):
            shutil.rmtree(member.data)
            os.rename(f"{member.data}.away", member.data)
            member.flags = its_flags
        self.restart_store()

    def test_no_revocation_is_undone_or_delayed_and_no_valid_reader_is_locked_out(self) -> None:
        actions = [self.change, self.crash_right_after_a_change, self.import_many_and_remove_them,
                   self.revoke_an_idle_token_before_an_outage, self.set_or_clear_an_override,
                   self.change_while_a_member_is_silent, self.crash, self.reload_the_agent,
                   self.reboot, self.outage, self.reboot_in_an_outage, self.empty_store]
        end = time.monotonic() + 60 * float(os.environ.get("HOLDFAST_MINUTES", 0))
        self.trace = collections.deque(maxlen=12)
        self.await_all_readers()
        while True:
            for action in self.random.sample(actions, len(actions)):
                self.trace.append(action.__name__)
                self.counts[action.__name__] += 1
                try:
                    action()
                    self.change()
                    self.await_all_readers()
                except Exception as error:
                    error.add_note("the last actions: " + ", ".join(self.trace))
                    raise
            if time.monotonic() >= end:
                break
        self.assertGreater(self.counts["unknown ages"], 0, "no reboot was noticed")
        print(dict(self.counts))


if __name__ == "__main__":
    main()
