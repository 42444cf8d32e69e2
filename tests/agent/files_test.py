#!/usr/bin/env python3
"""Tests an agent that keeps the keys of a prefix as files in a directory.

files_test.py BUILD_DIR SOURCE_DIR [TEST...]     (built: holdfastd, holdfastctl, holdfast-agent)
"""

import ctypes
import os
import select
import shutil
import unittest

from agent.agents import NO_GUARDS, AgentTest, Loops, holdfastctl, main, await_result, prefix, run
from agent.calls import fetch
from harness.waiting import PATIENCE, eventually

IN_DELETE = 0x200


class Files(AgentTest):
    def setUp(self):
        super().setUp()
        self.start_store()
        self.store.put_all({"/config/a": "1", "/config/sub/b": "1"})
        self.out, self.reloads = self.folder / "out", self.folder / "reloads"
        self.reloads.write_text("")
        # While the file `broken` exists, both commands fail.
        self.files = {
            "directory": str(self.out),
            "check": [self.script("check", '! test -e broken && ! grep -rH bad "$1"/*'), "{}"],
            "reload": [self.script("reload", '! test -e broken && ! grep -q fatal "$1"/a && '
                                             'cat "$1"/a >> reloads'), "{}"]}

    def start_agent(self, **fields):
        agent = self.agent(prefix(files=self.files, **fields))
        self.await_reloads("1")
        return agent

    def on_disk(self):
        return {str(path.relative_to(self.out / "..data")): path.read_text()
                for path in (self.out / "..data").rglob("*") if path.is_file()}

    def await_reloads(self, values):
        eventually(lambda: len(self.reloads.read_text()) >= len(values)
                   and not (self.out / "..reload").exists())
        self.assertEqual(self.reloads.read_text(), values)

    def ctl(self, *words):
        return holdfastctl("--endpoints", self.member.client, *words)

    def test_each_change_is_swapped_in_and_reloaded_once(self):
        self.files.update(mode="0640", keep_previous="2s")
        self.start_agent(**NO_GUARDS)
        (self.out / "mine").write_text("")
        self.assertEqual((self.out / "sub/b").stat().st_mode & 0o777, 0o640)
        self.assertEqual(self.out.stat().st_mode & 0o777, 0o750)
        self.store.put("/config/a", "1")
        self.store.put("/config/a", "2")
        self.await_reloads("12")
        self.store.delete("/config/sub/b")
        self.await_reloads("122")
        self.assertEqual(self.on_disk(), {"a": "2"})
        eventually(lambda: sorted(name.split("-")[0] for name in os.listdir(self.out))
                   == ["..data", "..version", "a", "mine"])

    def test_only_unchanged_files_are_shared_with_the_previous_version(self):
        self.files["check"] = [self.script("scribble", 'echo check >> "$1"/sub/b'), "{}"]
        self.start_agent()
        changed, unchanged = (self.enterContext(open(self.out / name)) for name in ("a", "sub/b"))
        self.store.put("/config/a", "2")
        self.await_reloads("12")
        self.assertEqual((self.out / "sub/b").stat().st_ino, os.fstat(unchanged.fileno()).st_ino)
        self.assertEqual(changed.read(), "1")
        # Unlinking the old file notifies programs that watch it.
        eventually(lambda: os.fstat(changed.fileno()).st_nlink == 0)

    def test_the_previous_version_stays_readable_after_its_watchers_are_notified(self):
        self.files.update(mode="0660", keep_previous="1h")
        if os.geteuid() == 0:
            self.files.update(owner=4711, group=4712)
        agent = self.start_agent()
        previous = (self.out / "..data").resolve()
        watched = self.enterContext(open(self.out / "a"))
        self.store.put("/config/a", "2")
        eventually(lambda: os.fstat(watched.fileno()).st_nlink == 0)
        agent.reload()
        agent.await_predecessors()
        self.assertEqual([(previous / name).read_text() for name in ("a", "sub/b")], ["1", "1"])
        old, new = (previous / "a").stat(), (self.out / "a").stat()
        self.assertEqual((old.st_mode, old.st_uid, old.st_gid),
                         (new.st_mode, new.st_uid, new.st_gid))
        self.assertEqual(old.st_mtime_ns, os.fstat(watched.fileno()).st_mtime_ns)
        self.store.put("/config/a", "3")
        self.await_reloads("123")
        self.assertFalse(previous.exists())

    def test_a_watcher_of_a_subdirectory_is_notified_of_an_added_file(self):
        self.files["keep_previous"] = "1h"
        self.start_agent()
        previous, libc = (self.out / "sub").resolve(), ctypes.CDLL(None)
        events = self.enterContext(open(libc.inotify_init(), "rb"))
        self.assertGreater(libc.inotify_add_watch(events.fileno(), bytes(previous), IN_DELETE), 0)
        self.store.put("/config/sub/added", "1")
        self.assertTrue(select.select([events], [], [], PATIENCE)[0])
        self.assertEqual(os.listdir(previous), ["b"])

    def test_a_previous_version_with_other_permissions_is_not_kept(self):
        self.start_agent().stop()
        changes = [{"mode": "0640"}]
        if os.geteuid() == 0:
            changes += [{"group": 4711}, {"owner": 4711}]
        for change in changes:
            previous = (self.out / "..data").resolve()
            self.files.update(change, keep_previous="1h")
            agent = self.agent(prefix(files=self.files))
            eventually(lambda: not previous.exists())
            agent.stop()

    def test_files_that_are_edited_or_deleted_are_restored(self):
        agent = self.start_agent()
        (self.out / "sub/b").write_text("9")
        self.await_reloads("11")
        shutil.rmtree(self.out)
        self.await_reloads("111")
        self.assertEqual(self.on_disk(), {"a": "1", "sub/b": "1"})
        agent.await_log("somebody has changed them")

    def test_a_reload_that_changes_the_files_is_reported(self):
        self.files["reload"] = [self.script("spoil", 'echo 9 > "$1"/a'), "{}"]
        agent = self.agent(prefix(files=self.files))
        eventually(lambda: "keeps changing them" in fetch(agent.address, "/readyz").text)

    @unittest.skipUnless(os.geteuid() == 0, "only root can give files away")
    def test_the_owner_and_the_group_can_be_set(self):
        self.files.update(owner="nobody", group=4711, mode="0640")
        agent = self.start_agent()
        owners = [((self.out / name).stat().st_uid, (self.out / name).stat().st_gid)
                  for name in ("a", "sub/b", "sub")]
        self.assertEqual(owners, [(65534, 4711), (65534, 4711), (0, 4711)])
        agent.stop()
        shutil.rmtree(self.out)
        self.out.mkdir()
        os.chown(self.out, 0, 4712)
        self.out.chmod(0o2750)
        del self.files["owner"], self.files["group"]
        self.agent(prefix(files=self.files))
        self.await_reloads("11")
        self.assertEqual((self.out / "sub/b").stat().st_gid, 4712, "as the setgid bit asks")

    @unittest.skipUnless(os.geteuid() == 0, "only root can give files away")
    def test_a_group_can_be_added_and_removed_later(self):
        reloads = ""
        for fields, group, mode in (({"mode": "0600"}, 0, 0o700),
                                    ({"mode": "0640", "group": 4711}, 4711, 0o750),
                                    ({"mode": "0640"}, 0, 0o750)):
            agent = self.agent(prefix(files=self.files | fields))
            self.await_reloads(reloads := reloads + "1")
            self.assertEqual(((self.out / "sub/b").stat().st_gid, self.out.stat().st_mode & 0o777),
                             (group, mode))
            agent.stop()

    def test_an_edited_file_is_removed_with_its_key(self):
        agent = self.start_agent(**NO_GUARDS)
        agent.stop()
        run("sed", "-i", "s/1/2/", self.out / "a")
        self.store.delete("/config/a")
        shutil.rmtree(agent.disk)
        agent.start()
        eventually(lambda: not os.path.lexists(self.out / "a"))

    def test_a_burst_of_changes_causes_one_reload(self):
        self.files["reload_delay"] = "1h"
        agent = self.agent(prefix(files=self.files))
        for value in "234":
            self.store.put("/config/a", value)
            eventually(lambda: (self.out / "a").exists() and (self.out / "a").read_text() == value)
        agent.stop()
        self.assertEqual(self.reloads.read_text(), "4")

    def test_the_time_limits_can_be_set(self):
        for command, cause in (("check", "did not finish within 123ms"), ("reload", "within 123ms")):
            files = {"directory": str(self.folder / f"{command}-out"), command: ["sleep", "1h"],
                     f"{command}_timeout": "123ms"}
            self.new_agent(prefix(files=files)).start().await_log(cause)

    def test_a_revert_is_checked_and_a_failed_check_is_repeated(self):
        agent = self.start_agent()
        self.store.put("/config/a", "2")
        self.await_reloads("12")
        (self.folder / "broken").touch()
        self.store.put("/config/a", "1")
        eventually(lambda: "holdfast_agent_files_failing 1" in fetch(agent.address, "/metrics").text)
        self.assertEqual(self.on_disk()["a"], "2")
        (self.folder / "broken").unlink()
        self.await_reloads("121")

    def test_apply_can_tell_a_script_whether_anything_differs(self):
        for text, code in (("a=1\nsub/b=1", 0), ("a=2", 1)):
            (self.folder / "app.properties").write_text(text)
            done = run("holdfastctl", "--endpoints", self.member.client, "apply", "/config/",
                       self.folder / "app.properties", "--exit-code")
            self.assertEqual(done.returncode, code, done.stderr)
        self.assertEqual(self.store.get("/config/a").value, "1")

    @unittest.skipUnless(os.geteuid() == 0, "only root can give files away")
    def test_an_export_keeps_the_owner_and_the_mode(self):
        self.out.mkdir()
        for destination, file in ((self.out, self.out / "a"), (self.folder / "a.env",) * 2):
            file.write_text("old")
            os.chown(file, 4711, 4712)
            file.chmod(0o640)
            self.ctl("export", "/config/", destination, "--overwrite")
            now = file.stat()
            self.assertEqual((now.st_uid, now.st_gid, now.st_mode & 0o777, "1" in file.read_text()),
                             (4711, 4712, 0o640, True))

    def test_a_reader_never_sees_half_of_a_change(self):
        del self.files["check"]
        self.start_agent()
        numbers, seen = iter(range(1 << 30)), set()

        def read():
            version = (self.out / "..data").resolve()
            try:
                a, b = ((version / name).read_text() for name in ("a", "sub/b"))
            except FileNotFoundError:  # Two newer versions have been written since.
                return
            self.assertEqual(a, b)
            seen.add(a)

        def write():
            self.store.put_all(dict.fromkeys(("/config/a", "/config/sub/b"), str(next(numbers))))

        with Loops(read, write) as loops:
            loops.until(lambda: len(seen) > 20)

    def test_a_failed_check_keeps_the_old_files_and_is_reported(self):
        self.start_agent()
        self.store.put("/config/sub/$(touch x)", "bad `touch x`")
        listing = await_result(lambda: "check of the files" in (listing := self.ctl("clients")) and listing)
        self.assertIn("sub/$(touch x):bad `touch x`", listing)
        self.assertEqual(self.on_disk(), {"a": "1", "sub/b": "1"})
        self.assertFalse((self.folder / "x").exists())
        self.store.put_all({"/config/sub/$(touch x)": "good", "/config/a": "2"})
        self.await_reloads("12")

    def test_a_key_that_cannot_be_a_file_is_rejected(self):
        agent = self.start_agent()
        for key in ("../escaped", "/escaped", "a/under", "sub", "..data/x", "sub/"):
            revision = self.store.put("/config/" + key, "x")
            eventually(lambda: f"revision {revision} of" in fetch(agent.address, "/readyz").text)
            self.assertEqual(self.on_disk(), {"a": "1", "sub/b": "1"})
            self.store.ask("DeleteRange", key=f"/config/{key}".encode())
        self.assertIn("cannot be a file", agent.log)
        self.assertFalse((self.folder / "escaped").exists())

    def test_a_foreign_file_or_link_is_never_replaced_or_followed(self):
        agent = self.start_agent()
        (self.folder / "elsewhere").mkdir()
        (self.out / "new").symlink_to(self.folder / "elsewhere")
        self.store.put_all({"/config/new/c": "2", "/config/a": "2"})
        eventually(lambda: "new is in the way" in fetch(agent.address, "/readyz").text)
        self.assertIn("holdfast_agent_files_failing 1", fetch(agent.address, "/metrics").text)
        eventually(lambda: "(its files: " in self.ctl("clients"))
        self.assertEqual(os.listdir(self.folder / "elsewhere"), [])
        (self.out / "new").unlink()
        self.await_reloads("12")
        agent.await_log("up to date again")

    def test_after_a_reboot_in_an_outage_the_files_are_there(self):
        agent = self.start_agent()
        agent.await_disk(self.store.get("/config/a").revision)
        self.kill_store()
        agent.kill()
        (self.folder / "broken").touch()
        self.assertEqual(agent.start().client().local("/config/a").value, "1")
        self.assertEqual(self.on_disk(), {"a": "1", "sub/b": "1"})
        agent.stop()
        (self.folder / "broken").unlink()
        for damage, reloads in ((lambda: (self.out / "a").write_text("edited"), "11"),
                                (lambda: run("sed", "-i", "s/1/2/", self.out / "a"), "111"),
                                (lambda: shutil.rmtree(self.out), "1111")):
            damage()
            agent.start()
            self.await_reloads(reloads)
            agent.stop()

    def test_an_empty_store_and_a_lost_cache_do_not_remove_the_files(self):
        del self.files["check"]
        agent = self.start_agent()
        agent.stop()
        shutil.rmtree(agent.disk)
        self.store.delete("/config/")
        # Without a restart, the member may send the agent the snapshot that it sent last.
        self.kill_store()
        self.restart_store()
        agent.start().await_log("the files of the last run are kept")
        self.assertEqual(self.on_disk(), {"a": "1", "sub/b": "1"})

    def test_a_failed_reload_is_repeated_even_by_the_next_process(self):
        del self.files["check"]
        agent = self.start_agent()
        (self.folder / "broken").touch()
        agent.await_disk(self.store.put("/config/a", "2"))
        agent.await_log("the reload command exited with code 1")
        agent.kill()
        (self.folder / "broken").unlink()
        agent.start()
        self.await_reloads("12")

    def test_a_graceful_reload_of_the_agent_reloads_nothing(self):
        agent = self.start_agent()
        agent.reload()
        agent.await_predecessors()
        self.store.put("/config/a", "2")
        self.await_reloads("12")

    def test_a_failed_check_or_reload_halts_a_rollout(self):
        agent = self.start_agent()
        self.ctl("rule", "set", "/config/", "--staged", "--step-time=1h")
        for value, cause in (("bad", "check of the files"), ("fatal", "the reload command")):
            done = run("holdfastctl", "--endpoints", self.member.client, "put", "--staged",
                       "/config/a", value)
            self.assertRegex(done.stdout, "halted: .*" + cause)
        self.await_reloads("11")
        self.ctl("put", "--staged", "--no-wait", "/config/a", "2")
        self.await_reloads("112")
        agent.stop()
        self.assertEqual(self.reloads.read_text(), "1121", "no trial outlives the agent")

    def second_agent(self, reload):
        files = {"directory": str(self.folder / "second"), "reload": [self.script("second-reload", reload), "{}"]}
        self.agent(prefix(files=files))
        eventually(lambda: (self.folder / "second/a").exists() and not (self.folder / "second/..reload").exists())

    def test_a_check_that_fails_for_any_data_stops_no_rollout(self):
        self.start_agent()
        self.second_agent("true")
        (self.folder / "broken").touch()
        self.ctl("rule", "set", "/config/", "--staged", "--steps=all", "--step-time=1s", "--watch-time=5s")
        self.ctl("put", "--staged", "/config/a", "2")
        self.ctl("rollout", "status", "/config/", "--wait-for-watch")
        self.assertEqual((self.store.get("/config/a").value, self.on_disk()["a"]), ("2", "1"))
        eventually(lambda: "the committed data fails the check too" in str(self.ctl("clients")))

    def test_a_reload_that_kills_its_program_spares_the_last_machine(self):
        dies = 'dead="$1.dead"; ! grep -q fatal "$1"/a || touch "$dead"; ! test -e "$dead"'
        self.files["reload"] = [self.script("first-reload", dies + ' && cat "$1"/a >> reloads'), "{}"]
        self.start_agent()
        self.second_agent(dies)
        self.ctl("rule", "set", "/config/", "--staged", "--step-time=1h")
        done = run("holdfastctl", "--endpoints", self.member.client, "put", "--staged", "/config/a", "fatal")
        self.assertRegex(done.stdout, "halted: .*the reload command")
        self.assertEqual(len(list(self.folder.glob("*.dead"))), 1)

    def test_files_that_cannot_be_written_halt_a_rollout(self):
        self.start_agent()
        (self.out / "new").mkdir()
        self.ctl("rule", "set", "/config/", "--staged", "--step-time=1h")
        done = run("holdfastctl", "--endpoints", self.member.client, "put", "--staged",
                   "/config/new", "2")
        self.assertRegex(done.stdout, "halted: .*new is in the way")
        self.assertEqual(self.on_disk(), {"a": "1", "sub/b": "1"})

    def test_a_prefix_without_keys_gets_a_warning(self):
        self.agent(prefix("/confgi/", files={"directory": str(self.out)})).await_log("has no keys")

    def test_settings_that_cannot_work_are_named_with_their_line(self):
        for prefixes, cause in (
                ([prefix(files={"directory": "out"})], r"files.directory must be an absolute path"),
                ([prefix(files={"directory": "/o", "reload": "nginx -s reload"})], "list of strings"),
                ([prefix(files={"directory": "/o", "relaod": []})], "files.relaod is unknown"),
                ([prefix(files={"directory": "/o", "owner": "no-such-user"})], "files.owner must be"),
                ([prefix(files=self.files, policy="fail-closed", max_age="1m")], "fail-static"),
                ([prefix(name, files=self.files) for name in ("/a/", "/b/")], "overlaps")):
            done = run("holdfast-agent", "--check-config", "--config", self.new_agent(*prefixes).file)
            self.assertRegex(done.stderr, r"json:\d+: .*" + cause)


if __name__ == "__main__":
    main()
