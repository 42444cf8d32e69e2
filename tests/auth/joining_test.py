#!/usr/bin/env python3
"""Tests that a member which joins or is rebuilt enforces the cluster's permissions (Auth G4).

joining_test.py BUILD_DIR [TEST...]     (built: holdfastd)
"""

import shutil
import sys
import unittest
from concurrent.futures import ThreadPoolExecutor

from harness.members import ENTRIES_KEPT, KEY, ROOT, UNAVAILABLE, Cluster, Member, Refusal
from harness.programs import NEW


class Joining(Cluster):
    def enable_auth(self) -> None:
        first = self.members[0]
        first.call("auth/user/add", **ROOT)
        first.call("auth/user/grant", user="root", role="root")
        first.call("auth/enable")
        self.token = first.login()

    def assert_enforces_auth(self, member: Member) -> None:
        self.assertEqual(member.get(member.login()), "secret")
        with self.assertRaisesRegex(Refusal, "user name is empty"):
            member.get(serializable=True)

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

    def test_a_member_that_joins_a_cluster_without_users_serves_stale_reads_at_once(self) -> None:
        a, b = self.found(NEW, NEW)
        late = self.add()
        a.kill()
        b.kill()
        a.start()  # It can list the members, but cannot become the leader.
        late.start()
        self.assertNotIn("kvs", late.call("kv/range", key=KEY, serializable=True))

    def test_a_missing_password_file_stops_a_restart_until_there_are_users(self) -> None:
        [a] = self.found(NEW)
        missing = f"--root-password-file={self.folder}/missing"
        a.stop()
        a.launch(NEW, missing)
        self.assertNotEqual(a.exit_code(), 0)
        self.assertIn(f"{self.folder}/missing", a.log)
        a.start()
        self.settle()
        self.enable_auth()
        a.kill()
        a.start(NEW, missing)
        self.settle()
        self.assert_enforces_auth(a)

    def test_a_member_rebuilds_itself_with_auth_on(self) -> None:
        _, _, c = self.found(NEW, NEW, NEW)
        self.enable_auth()
        c.stop()
        shutil.rmtree(c.data / "db")
        c.start()
        self.assertGreater(c.identity()["joined_at"], 0)
        self.settle()
        self.assert_enforces_auth(c)


if __name__ == "__main__":
    unittest.main(argv=[sys.argv[0], "-v", *sys.argv[2:]])
