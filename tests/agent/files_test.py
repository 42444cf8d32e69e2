#!/usr/bin/env python3
"""Tests an agent that keeps the keys of a prefix as files in a directory.

files_test.py BUILD_DIR SOURCE_DIR [TEST...]     (built: holdfastd, holdfastctl, holdfast-agent)
"""

import ctypes
import os
import shlex
import shutil
import struct
import unittest
from pathlib import Path

from agent.agents import AGENT, AgentTest, Loops, holdfastctl, main, await_result, prefix, run
from agent.calls import fetch
from agent.directories import OWN_PATHS, UNSHARE, change_files, needs_mounts, scan
from harness.waiting import PATIENCE, eventually

IN_MODIFY, IN_MOVED_TO, IN_CREATE, IN_DELETE = 0x2, 0x80, 0x100, 0x200
FIRST = {"a": "1", "sub/b": "1"}
needs_root = unittest.skipUnless(os.geteuid() == 0, "only root can act for other users")


def modes(*paths):
    return [path.stat().st_mode & 0o777 for path in paths]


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
        return scan(self.out)

    def await_reloads(self, values):
        eventually(lambda: len(self.reloads.read_text()) >= len(values)
                   and not (self.out / "..reload").exists())
        self.assertEqual(self.reloads.read_text(), values)

    def ctl(self, *words):
        return holdfastctl("--endpoints", self.member.client, *words)

    def watch(self, directory):
        """Returns a function that returns the changes in the directory so far, as (mask, name)."""
        libc = ctypes.CDLL(None)
        events = self.enterContext(open(libc.inotify_init1(os.O_NONBLOCK), "rb"))
        masks = IN_MODIFY | IN_MOVED_TO | IN_CREATE | IN_DELETE
        self.assertGreater(libc.inotify_add_watch(events.fileno(), bytes(directory), masks), 0)

        def changes():
            found, rest = [], events.read() or b""
            while rest:
                _, mask, _, size = struct.unpack_from("iIII", rest)
                found.append((mask, rest[16:16 + size].rstrip(b"\0").decode()))
                rest = rest[16 + size:]
            return found

        return changes

    def await_problem(self, agent, text):
        eventually(lambda: text in fetch(agent.address, "/readyz").text)

    def test_each_change_is_written_and_reloaded_once(self):
        self.files["keep_previous"] = "2s"  # A setting of 1.0.0, without effect.
        self.start_agent()
        self.store.put("/config/a", "1")
        self.store.put("/config/a", "2")
        self.await_reloads("12")
        self.store.delete("/config/sub/b")
        self.await_reloads("122")
        self.assertEqual(self.on_disk(), {"a": "2"})
        self.assertEqual(sorted(os.listdir(self.out)), [OWN_PATHS, "a", "sub"])

    def test_the_mode_shuts_out_other_users_until_it_is_changed(self):
        paths = [self.out / name for name in ("", "sub", "sub/b", OWN_PATHS)]
        self.start_agent().stop()
        self.assertEqual(modes(*paths), [0o750, 0o750, 0o640, 0o640])
        subdirectory = (self.out / "sub").stat().st_ino
        for mode, reloads, expected in (("0644", "11", [0o755, 0o755, 0o644, 0o644]),
                                        ("0600", "111", [0o700, 0o700, 0o600, 0o600])):
            agent = self.agent(prefix(files=self.files | {"mode": mode}))
            self.await_reloads(reloads)
            self.assertEqual(modes(*paths), expected)
            agent.stop()
        self.assertEqual((self.out / "sub").stat().st_ino, subdirectory)

    def test_directories_that_others_have_created_keep_their_modes(self):
        (self.out / "sub").mkdir(parents=True)
        self.out.chmod(0o750)
        (self.out / "sub").chmod(0o711)
        self.start_agent().stop()
        self.agent(prefix(files=self.files | {"mode": "0644"}))
        self.await_reloads("11")
        self.assertEqual(modes(self.out, self.out / "sub", self.out / "sub/b"), [0o750, 0o711, 0o644])

    def test_a_watcher_sees_one_rename_for_each_changed_file(self):
        self.files["check"] = [self.script("scribble", 'echo check >> "$1"/sub/b'), "{}"]
        self.start_agent()
        top, below = self.watch(self.out), self.watch(self.out / "sub")
        reader = self.enterContext(open(self.out / "a"))
        change_files(self.store, FIRST, FIRST | {"a": "2", "sub/added": "2"})
        self.await_reloads("12")
        self.assertEqual(below(), [(IN_MOVED_TO, "added")])
        # The kernel names a file of O_TMPFILE by its inode.
        self.assertEqual([change for change in top() if not change[1].startswith(("..", "#"))],
                         [(IN_MOVED_TO, "a")])
        self.assertEqual(reader.read(), "1")

    def test_an_emptied_subdirectory_stays_for_those_who_have_it_open(self):
        self.start_agent()
        below = self.watch(self.out / "sub")
        self.store.delete("/config/sub/b")
        self.await_reloads("11")
        self.store.put("/config/sub/c", "1")
        self.await_reloads("111")
        self.assertEqual(below(), [(IN_DELETE, "b"), (IN_MOVED_TO, "c")])

    def test_a_key_turns_from_a_file_into_a_directory_and_back(self):
        agent, before = self.start_agent(), FIRST
        for files in ({"sub": "2"}, {"sub/x/y": "3", "sub/z": "3"}, {"sub/x": "4"}, {"sub": "5"}):
            change_files(self.store, before, before := files | {"a": "1"})
            eventually(lambda: self.on_disk() == before)
        self.assertEqual(agent.warnings(), [])

    def test_files_of_others_stay_and_are_never_replaced(self):
        agent = self.start_agent()
        foreign = {"mine": "0", "sub/mine": "0"}
        for path, text in foreign.items():
            (self.out / path).write_text(text)
        before = FIRST
        for files, obstacle in (({"mine": "2"}, "mine"), ({"mine/x": "2", "sub/b": "2"}, "mine"),
                                ({"sub": "2"}, "sub/mine")):
            revision = change_files(self.store, before, before := files | {"a": "2"})
            eventually(lambda: agent.client().local("/config/a").revision == revision)
            self.await_problem(agent, f"out/{obstacle} is in the way")
            self.assertEqual(self.on_disk(), FIRST | foreign)
        change_files(self.store, before, {"a": "3"})
        self.await_reloads("13")
        self.assertEqual(self.on_disk(), {"a": "3"} | foreign)

    def test_links_in_the_place_of_its_own_files_are_not_followed(self):
        agent = self.start_agent()
        agent.stop()
        elsewhere = (self.out / "sub").rename(self.folder / "elsewhere")
        (self.out / "sub").symlink_to(elsewhere)
        (self.out / "a").unlink()
        (self.out / "a").symlink_to(elsewhere / "b")
        self.await_problem(agent.start(), "sub is in the way")
        change_files(self.store, FIRST, {"a": "2"})
        self.await_reloads("12")
        self.assertEqual(self.on_disk(), {"a": "2", "sub": f"-> {elsewhere}"})
        self.assertEqual(scan(elsewhere), {"b": "1"})

    def test_a_damaged_list_is_not_obeyed_and_a_deleted_one_is_written_again(self):
        agent = self.start_agent()
        (self.folder / "outside").touch()
        with open(self.out / OWN_PATHS, "a") as own_paths:
            own_paths.write("../outside\0")
        self.await_problem(agent, "is damaged")
        (self.out / OWN_PATHS).unlink()
        self.await_reloads("11")
        self.store.delete("/config/sub/b")
        self.await_reloads("111")
        self.assertEqual(self.on_disk(), {"a": "1"})
        self.assertTrue((self.folder / "outside").exists())

    @needs_mounts
    def test_the_directory_may_be_a_mount_point_and_a_full_one_keeps_all_old_files(self):
        self.out.mkdir()
        agent = self.new_agent(prefix(files=self.files))
        mount = """'mount -t tmpfs -o size=256k none out && exec "$@"'"""
        agent.install(self.script("mounted", f'exec {shlex.join(UNSHARE)} sh -c {mount} sh {AGENT} "$@"'))
        self.out = Path(f"/proc/{agent.start().pid}/root{self.out}")
        self.await_reloads("1")
        self.store.put_all({"/config/a": "2", "/config/sub/b": "x" * 300_000})
        self.await_problem(agent, "No space left")
        eventually(lambda: self.on_disk() == FIRST)
        self.store.put("/config/sub/b", "2")
        self.await_reloads("12")
        self.assertEqual(self.on_disk(), {"a": "2", "sub/b": "2"})

    def test_the_copy_for_the_check_is_elsewhere_and_does_not_outlast_a_crash(self):
        self.files["mode"] = "0644"
        self.files["check"] = [self.script("slow-check", """test -e slow || exit 0
            echo "$1" > part && mv part copy; while [ -e slow ]; do sleep 0.01; done"""), "{}"]
        agent = self.start_agent()
        (self.folder / "slow").touch()
        self.addCleanup((self.folder / "slow").unlink, missing_ok=True)
        self.store.put("/config/a", "2")
        copy = Path(eventually((self.folder / "copy").read_text, tolerate=FileNotFoundError).strip())
        self.assertEqual((scan(copy), modes(copy)), (FIRST | {"a": "2"}, [0o750]))
        self.assertEqual(self.on_disk(), FIRST)
        agent.kill()
        (self.folder / "slow").unlink()
        agent.start()
        self.await_reloads("12")
        agent.stop()
        self.assertEqual(list(self.folder.glob("holdfast-check-*")), [])

    @needs_root
    def test_a_check_may_run_as_the_owner_of_the_files(self):
        as_owner = ["setpriv", "--reuid=4711", "--regid=4711", "--clear-groups"]
        self.files.update(owner=4711, check=[*as_owner, "cat", "{}/sub/b"])
        agent = self.new_agent(prefix(files=self.files))
        del agent.environment["TMPDIR"]  # Other users cannot enter the test's own directory.
        agent.start()
        self.await_reloads("1")
        agent.stop()

    def test_a_daemon_that_the_reload_has_started_outlives_the_agent_and_can_write(self):
        # It stays in the command's process group, and keeps the command's output.
        daemon = self.script("daemon", "read word < orders && echo $word && echo $word >&2 && touch alive")
        self.files["reload"] = [self.script("start", f'timeout --foreground {PATIENCE} {daemon} & '
                                                     'cat "$1"/a >> reloads'), "{}"]
        os.mkfifo(self.folder / "orders")
        orders = self.enterContext(open(self.folder / "orders", "r+b", buffering=0))
        self.start_agent().stop()
        orders.write(b"speak\n")
        eventually((self.folder / "alive").exists)

    def test_an_edit_is_undone_during_a_steady_stream_of_changes(self):
        del self.files["check"]
        self.start_agent()
        numbers = iter(range(1 << 30))
        with Loops(lambda: self.store.put("/config/a", str(next(numbers))), pace=0.1) as loops:
            loops.await_progress(2)
            (self.out / "sub/b").write_text("9")
            loops.until(lambda: (self.out / "sub/b").read_text() == "1")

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

    @needs_root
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
        self.store.put("/config/sub/later/c", "1")
        self.await_reloads("111")
        self.assertEqual({path.stat().st_gid for path in self.out.rglob("*")}, {4712})

    @needs_root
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
        agent = self.start_agent()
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

    def test_a_scan_never_finds_a_part_of_a_file(self):
        del self.files["check"]
        self.start_agent()
        size, numbers, seen = 100_000, iter(range(1 << 30)), set()

        def read():
            for path, text in scan(self.out).items():
                if text.startswith("large") or not text:
                    self.assertEqual(len(text), size, path)
                    seen.add(text.strip())

        with Loops(read, lambda: self.store.put("/config/sub/b", f"large {next(numbers)}".ljust(size))) as loops:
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
                ([prefix(check=self.files["check"])], 'check gets JSON on standard input.*"files"'),
                ([prefix(files=self.files, policy="fail-closed", max_age="1m")], "fail-static"),
                ([prefix(name, files=self.files) for name in ("/a/", "/b/")], "overlaps")):
            done = run("holdfast-agent", "--check-config", "--config", self.new_agent(*prefixes).file)
            self.assertRegex(done.stderr, r"json:\d+: .*" + cause)

    def test_a_check_without_a_place_for_its_copy_is_found_before_the_start(self):
        done = run("env", f"TMPDIR={self.folder}/missing", "holdfast-agent", "--check-config",
                   "--config", self.new_agent(prefix(files=self.files)).file)
        self.assertEqual(done.returncode, 2)
        self.assertIn("set TMPDIR", done.stderr)


if __name__ == "__main__":
    main()
