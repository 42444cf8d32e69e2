#!/usr/bin/env python3
"""Tests what restored members serve before and after their first quorum (G16)."""

import json
import shutil

from agent.agents import NO_GUARDS, await_result, holdfastctl, main, prefix
from harness.programs import last_release
from harness.waiting import eventually
from recovery.operators import OperatorTest

PASSWORD = "password of root"


class FirstQuorum(OperatorTest):
    def back_up(self, *flags: str) -> None:
        self.start_store(3, *flags)
        self.store.put("/config/a", "saved")
        self.ctl("backup", self.folder / "backups")

    def back_up_with_auth(self, *flags: str) -> None:
        self.back_up(*flags)
        self.store.ask("UserAdd", name="root", password=PASSWORD)
        self.store.ask("UserGrantRole", user="root", role="root")
        self.store.ask("AuthEnable")
        self.ctl(f"--user=root:{PASSWORD}", "backup", self.folder / "backups")

    def prepare_restore(self, *words: str) -> None:
        self.kill_store()
        for member in self.members:
            shutil.rmtree(member.data)
        self.restore(self.folder / "backups", self.members, *words)

    def login(self, address: str = "") -> str:
        client = self.client(address or self.member.client)
        return await_result(lambda: client.ask("Authenticate", name="root", password=PASSWORD)).body.token

    def stale_read(self, token: str, address: str = "") -> str:
        return self.client(address or self.member.client, token).local("/config/a").value

    def assert_invalid(self, token: str) -> None:
        with self.refused("UNAUTHENTICATED"):
            self.stale_read(token)

    def test_a_new_agent_loads_from_a_lone_member_and_follows_the_quorum(self):
        self.back_up_with_auth()
        for kind in "--replace-source", "--copy":
            self.prepare_restore(kind)
            self.member.start()
            agent = self.new_agent(prefix(**NO_GUARDS), credentials={"user": "root", "password": PASSWORD})
            by_token = agent.listen(readers="by-token")
            agent.start()
            self.assertEqual(await_result(lambda: self.stale_read(self.login(by_token), by_token)), "saved")
            for member in self.members[1:]:
                member.start()
            await_result(lambda: self.client(self.member.client, self.login()).put("/config/a", "new"))
            await_result(lambda: self.stale_read(self.login(by_token), by_token) == "new")
            agent.kill()

    def test_a_lone_member_asks_for_a_new_login_if_nobody_can_verify_a_token(self):
        self.back_up_with_auth()
        of_source = self.login()
        self.prepare_restore("--replace-source")
        self.member.start()
        self.assert_invalid(of_source)
        before_restart = self.login()
        self.assertEqual(self.stale_read(before_restart), "saved")
        self.member.kill()
        self.member.start()
        self.assert_invalid(before_restart)

    def check_tokens_of_two_restores(self, *flags: str) -> None:
        self.back_up_with_auth(*flags)
        tokens = [self.login()]
        for _ in range(2):
            self.prepare_restore("--replace-source")
            self.member.start()
            early = self.login()
            for token in tokens:
                self.assert_invalid(token)
            for member in self.members[1:]:
                member.start()
            self.settle()
            own = self.login()
            self.assertEqual([self.stale_read(token) for token in (early, own)], ["saved"] * 2)
            for token in tokens:
                self.assert_invalid(token)
            tokens += [early, own]

    def test_a_token_of_another_restore_is_invalid(self):
        self.check_tokens_of_two_restores()

    def test_a_jwt_of_another_restore_is_invalid(self):
        (self.folder / "key").write_text("a" * 64)
        self.check_tokens_of_two_restores(f"--auth-token=jwt,priv-key={self.folder}/key,sign-method=HS256")

    def test_a_member_that_joins_later_serves_the_announced_revision(self):
        self.back_up()
        plan = json.loads(holdfastctl("snapshot", "restore", self.folder / "backups", "--copy", "-w", "json",
                                      "--data-dir", self.folder / "unused"))
        self.prepare_restore("--replace-source")
        self.start_members()
        late = self.add(learner=True)
        late.start()
        self.client(self.member.client).put("/config/a", "new")
        client = self.client(late.client)
        eventually(lambda: await_result(lambda: client.local("/config/a")).values == {"/config/a": "new"})
        self.assertEqual(client.get("/config/a", revision=plan["first_revision"]).value, "saved")

    def test_members_of_two_releases_restore_increments_together(self):
        self.back_up()
        self.store.put("/config/a", "increment")
        # The deletion is one revision, whose events span the frames of the increment.
        for i in range(8):
            self.store.put(f"/config/gone/{i}" + "k" * 60_000, "v")
        self.store.delete("/config/gone/")
        self.ctl("backup", self.folder / "backups")
        self.prepare_restore("--replace-source")
        self.start_members(last_release())
        self.assertEqual([self.contents(one) for one in self.members], [{"/config/a": "increment"}] * 3)


if __name__ == "__main__":
    main()
