#!/usr/bin/env python3
"""Kills an agent at each step of a change of its files, and of the migration of their directory.

files_crash_test.py BUILD_DIR SOURCE_DIR [TEST...]
(built: holdfastd, holdfast-agent, kill_at_step)
"""

import itertools
import os
import shutil
import signal
import subprocess

from agent.agents import AGENT, BUILD, AgentTest, main, prefix
from agent.directories import change_files, scan
from harness.waiting import eventually

OLD = {"changed": "1", "same": "1", "sub/removed": "1", "to-directory": "1", "to-file/x/y": "1"}
NEW = {"changed": "2", "same": "1", "sub/added": "2", "to-directory/x/y": "2", "to-file": "2"}
FOREIGN = {"mine": "0"}


class Crashes(AgentTest):
    def setUp(self):
        super().setUp()
        self.start_store()
        self.out, self.reloaded = self.folder / "out", self.folder / "reloaded"
        self.subject = self.new_agent(prefix(files={
            "directory": str(self.out), "reload": ["touch", str(self.reloaded)],
            "reload_delay": "0s"}))

    def await_files(self, files):
        eventually(lambda: self.reloaded.exists() and scan(self.out) == files | FOREIGN)

    def is_killed_at(self, step):
        """Runs an agent without a cache until it is killed, or else has run its reload command."""
        shutil.rmtree(self.subject.disk, ignore_errors=True)
        self.reloaded.unlink(missing_ok=True)
        variables = {"LD_PRELOAD": f"{BUILD}/tests/agent/libkill_at_step.so",
                     "KILL_AT_STEP": str(step), "ASAN_OPTIONS": "verify_asan_link_order=0"}
        with subprocess.Popen([AGENT, "--config", self.subject.file], stderr=subprocess.DEVNULL,
                              env=self.subject.environment | variables) as process:
            try:
                eventually(lambda: process.poll() is not None or self.reloaded.exists())
            finally:
                process.kill()
        self.assertEqual(process.returncode, -signal.SIGKILL)
        return not self.reloaded.exists()

    def test_a_start_without_any_data_completes_an_interrupted_change(self):
        change_files(self.store, {}, OLD)
        self.out.mkdir()
        (self.out / "mine").write_text("0")
        self.subject.start()
        self.await_files(OLD)
        self.subject.kill()
        before = shutil.copytree(self.out, self.folder / "before")
        change_files(self.store, OLD, NEW)
        cut_off = self.new_agent(*self.subject.settings["prefixes"], endpoints=[self.address()])
        outcomes = []
        for step in itertools.count(1):
            shutil.rmtree(self.out)
            shutil.copytree(before, self.out)
            if not self.is_killed_at(step):
                break
            cut_off.start().kill()
            found = scan(self.out)
            outcomes.append(found.pop("..reload", None) is not None)
            self.assertEqual(found, (NEW if outcomes[-1] else OLD) | FOREIGN, step)
            self.subject.start()
            self.await_files(NEW)
            self.subject.kill()
        self.assertEqual(outcomes, sorted(outcomes))
        self.assertGreater(min(outcomes.count(False), outcomes.count(True)), len(NEW))

    def write_as_release_1(self, files):
        """Writes the directory as 1.0.0 leaves it when it is killed during a check."""
        shutil.rmtree(self.out, ignore_errors=True)
        for version, content in (("..version-Cur123", files), ("..version-Old123", {"same": "0"}),
                                 ("..check-4711-Abc123", {"same": "rejected"})):
            for path, text in content.items():
                (self.out / version / path).parent.mkdir(0o755, parents=True, exist_ok=True)
                (self.out / version / path).write_text(text)
                (self.out / version / path).chmod(0o644)
        (self.out / "..data").symlink_to("..version-Cur123")
        for name in {path.partition("/")[0] for path in files} | {"dangling"}:
            (self.out / name).symlink_to(f"..data/{name}")
        (self.out / "mine").write_text("0")

    def test_a_directory_of_release_1_is_migrated_wherever_the_agent_is_killed(self):
        kept = {"same": "1", "sub/deep/same": "1"}
        change_files(self.store, {}, kept)
        for step in itertools.count(1):
            self.write_as_release_1(kept | {"sub/removed": "1", "edited": "1"})
            (self.out / "edited").unlink()
            (self.out / "edited").write_text("An editor has replaced the link.")
            subdirectory = (self.out / "sub").stat().st_ino
            is_killed = self.is_killed_at(step)
            self.assertEqual({path: (self.out / path).read_text() for path in kept}, kept, step)
            self.subject.start()
            self.await_files(kept)
            self.subject.kill()
            self.assertEqual(sorted(os.listdir(self.out)), ["..holdfast", "mine", "same", "sub"])
            self.assertEqual((self.out / "sub").stat().st_ino, subdirectory)
            self.assertEqual([(self.out / path).stat().st_mode & 0o777
                              for path in ("sub/deep", "sub/deep/same")], [0o750, 0o640])
            if not is_killed:
                break
        self.assertGreater(step, 10)

    def test_the_files_of_release_1_outlast_an_empty_store(self):
        self.write_as_release_1(OLD)
        self.subject.start().await_log("the files of the last run are kept")
        self.assertEqual({path: (self.out / path).read_text() for path in OLD}, OLD)


if __name__ == "__main__":
    main()
