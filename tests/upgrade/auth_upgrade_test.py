#!/usr/bin/env python3
"""Tests real members before and after the first use of users and roles (Auth G1 to G3).

auth_upgrade_test.py BUILD_DIR [TEST...]     (built: holdfastd)
The cases with release 0.5.0 need HOLDFAST_OLD_RELEASES (see tests/harness/programs.py).
"""

import shutil
import sys
import unittest
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from harness.members import (ENTRIES_KEPT, FAILED_PRECONDITION, ROOT, UNAVAILABLE, Cluster, Member,
                             Refusal)
from harness.programs import KEEP_FORMAT, NEW, RELEASE_0_5, needs_old_releases, old_program

TOO_OLD = "is too old for this cluster"


class AuthCluster(Cluster):
    def enable_auth(self) -> None:
        first = self.members[0]
        first.call("auth/user/add", **ROOT)
        first.call("auth/user/grant", user="root", role="root")
        first.call("auth/enable")
        self.token = first.login()

    def assert_too_early(self, asked: Member, to_do: str) -> None:
        with self.assertRaisesRegex(Refusal, rf"^\({FAILED_PRECONDITION}, .holdfast: .*{to_do}"):
            asked.call("auth/user/add", **ROOT)
        self.assertEqual(asked.identity()["format"], 2)

    def assert_enforces_auth(self, member: Member) -> None:
        self.assertEqual(member.get(member.login()), "secret")
        with self.assertRaisesRegex(Refusal, "user name is empty"):
            member.get(serializable=True)
        self.assertEqual(member.identity()["format"], 3)


class ThisRelease(AuthCluster):
    def test_an_unreachable_member_blocks_only_the_first_use(self) -> None:
        [a] = self.found(NEW)
        late = self.add(learner=True)
        self.assert_too_early(a, f"start or remove {late.peer}")
        late.start()
        late.await_log("published")
        late.stop()
        self.assert_too_early(a, "start or remove late")
        late.start()
        a.call("auth/role/add", name="first")
        late.stop()
        self.enable_auth()
        self.assert_enforces_auth(a)

    def test_a_second_member_joins_by_the_log_and_keeps_the_users_when_left_alone(self) -> None:
        [a] = self.found(NEW)
        self.enable_auth()
        late = self.add()
        late.start()
        self.settle()
        self.assertNotIn("receiving a snapshot", late.log)
        self.assert_enforces_auth(late)
        a.kill()
        late.kill()
        late.start()
        self.assertEqual(late.get(late.login(), serializable=True), "secret")
        late.kill()
        late.start(NEW, "--force-new-cluster")
        late.await_ready()
        self.assert_enforces_auth(late)

    def test_a_second_member_joins_by_snapshot(self) -> None:
        [a] = self.found(NEW)
        self.enable_auth()
        with ThreadPoolExecutor(16) as writers:
            list(writers.map(lambda _: a.put("secret", self.token), range(ENTRIES_KEPT + 1000)))
        late = self.add()
        late.start()
        self.settle()
        self.assertIn("receiving a snapshot", late.log)
        self.assert_enforces_auth(late)

    def test_a_joining_member_serves_no_client_before_it_has_the_permissions(self) -> None:
        a, b = self.found(NEW, NEW)
        self.enable_auth()
        late = self.add()
        a.kill()
        b.kill()
        a.start()  # It can list the members, but cannot become the leader.
        for _ in range(2):
            late.start()
            for call in (late.login, lambda: late.get(serializable=True)):
                with self.assertRaisesRegex(Refusal, rf"^\({UNAVAILABLE}, .holdfast: "):
                    call()
            late.kill()
        late.launch(NEW, "--force-new-cluster")
        self.assertEqual(late.exit_code(), 1)
        late.await_log("may lack users and roles")
        b.start()
        late.start()
        self.settle()
        self.assert_enforces_auth(late)

    def test_a_member_rebuilds_itself_with_auth_on(self) -> None:
        _, _, c = self.found(NEW, NEW, NEW)
        self.enable_auth()
        c.stop()
        shutil.rmtree(c.data / "db")
        c.start()
        self.assertGreater(c.identity()["joined_at"], 0)
        self.settle()
        self.assert_enforces_auth(c)


@needs_old_releases
class WithTheOldRelease(AuthCluster):
    new_flags = (KEEP_FORMAT,)

    @classmethod
    def setUpClass(cls) -> None:
        cls.old = old_program(RELEASE_0_5)

    def switch(self, member: Member, program: Path) -> None:
        member.stop()
        member.start(program)
        self.settle()
        member.put(member.name)
        self.assertEqual({other.get() for other in self.members}, {member.name})

    def test_one_member_at_a_time_and_users_only_after_the_last(self) -> None:
        a, b, c = self.found(self.old, self.old, self.old)
        self.switch(a, NEW)
        self.assert_too_early(a, r"upgrade [bc] \(\w+\), [bc] ")
        self.switch(b, NEW)
        self.assert_too_early(b, r"upgrade c \(\w+\)'")
        self.switch(c, NEW)
        a.put("secret")
        self.enable_auth()
        for member in self.members:
            self.assert_enforces_auth(member)

    def test_a_downgrade_is_possible_before_the_first_use(self) -> None:
        a, _, c = self.found(NEW, NEW, NEW)
        for read_only_call in ("auth/status", "auth/user/list", "auth/role/list"):
            a.call(read_only_call)
        for member in self.members:
            self.switch(member, self.old)
            if member is a:
                self.assert_too_early(c, "upgrade a ")

    def test_the_old_release_rejects_new_data_and_touches_nothing(self) -> None:
        [a] = self.found(NEW)
        self.enable_auth()
        a.kill()

        def files() -> dict:
            return {path: path.stat().st_mtime_ns for path in a.data.rglob("*")}

        before = files()
        a.launch(self.old)
        self.assertEqual(a.exit_code(), 1)
        a.await_log("has format 3")
        self.assertEqual(files(), before)

    def test_the_old_release_cannot_join(self) -> None:
        [a] = self.found(NEW)
        self.enable_auth()
        late = self.add()
        late.launch(self.old)
        a.await_log(TOO_OLD)
        late.await_log("the data has level 3): upgrade it")
        late.kill()
        self.assertFalse((late.data / "member.json").exists())
        late.start()
        self.settle()
        self.assert_enforces_auth(late)

    def test_a_member_downgraded_after_confirming_the_version_gets_no_data(self) -> None:
        a, _, c = self.found(NEW, NEW, NEW)
        self.assertEqual(c.get(), "secret")
        c.stop()
        early = shutil.copytree(c.data, self.folder / "early")
        c.start()
        self.settle()
        self.enable_auth()
        a.put("later", self.token)
        c.stop()
        c.data = early  # As if it had confirmed the new version and then received nothing more.
        c.start(self.old)
        for member in self.members:
            member.await_log(TOO_OLD)
        self.assertEqual(c.get(serializable=True), "secret")


if __name__ == "__main__":
    unittest.main(argv=[sys.argv[0], "-v", *sys.argv[2:]])
