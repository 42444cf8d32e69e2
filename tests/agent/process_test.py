#!/usr/bin/python3
"""Tests the result of a reload, the agent as process 1, and its readiness (Agent H5 to H8).

process_test.py BUILD_DIR SOURCE_DIR [TEST...]     (built: holdfast-agent, holdfastd)
"""

import os
import signal
import unittest
from pathlib import Path

from agent.agents import AGENT, ENVIRONMENT, AgentTest, main, output, prefix, run
from agent.calls import fetch
from harness.server import Server
from harness.waiting import eventually

KEY = "/config/k"
needs_namespaces = unittest.skipIf(run("unshare", "--mount", "--pid", "--fork", "true").returncode,
                                   "it needs root, for namespaces")


def children(pid: int) -> list[int]:
    return [int(word) for word in Path(f"/proc/{pid}/task/{pid}/children").read_text().split()]


class Process(AgentTest):
    def setUp(self) -> None:
        super().setUp()
        self.start_store()
        self.store.put(KEY, "good")

    def start_under(self, agent, *command: str) -> Server:
        server = Server(agent.address)
        self.addCleanup(server.kill)
        server.run([*command, AGENT, "--config", agent.file], ENVIRONMENT)
        server.await_status("/readyz")
        return server

    def test_the_caller_of_a_reload_gets_its_result(self) -> None:
        agent = self.agent()
        for fields, code, reason in 2 * (({"check": ["/bin/false"]}, 1, "could not serve"), ({"polcy": 1}, 2, "polcy"), ({}, 0, "")):
            agent.settings["prefixes"] = [prefix(**fields)]
            added = agent.listen()
            done = run(AGENT, "--config", agent.file, "--reload", str(agent.first.pid))
            self.assertEqual(done.returncode, code, done)
            self.assertIn(reason, done.stderr)
            self.assertEqual(fetch(agent.address if code else added, "/readyz").status, 200)
        for wrong in ("0", "-1", "", "agent"):
            self.assertEqual(run(AGENT, "--config", agent.file, f"--reload={wrong}").returncode, 2)
        agent.stop()

    def test_an_agent_of_an_early_release_is_told_to_restart(self) -> None:
        agent = self.new_agent()
        agent.install(AGENT)
        agent.start()
        # Such an agent does not pass this variable to its successor.
        agent.install(self.script("next", f'unset HOLDFAST_AGENT_MANAGER_SOCKETS; exec {AGENT} "$@"'))
        self.assertIn("restart the agent instead of reloading it", agent.try_reload())
        self.assertEqual(fetch(agent.address, "/readyz").status, 200)

    def test_a_flag_cannot_be_given_twice(self) -> None:
        file = self.new_agent().file
        for flag, more in ("--config", f"--config={file}"), ("--check-config", "--check-config=false"):
            done = run(AGENT, "--config", file, "--check-config", more)
            self.assertEqual(done.returncode, 2, done)
            self.assertIn(f"{flag} is given twice", done.stderr)

    def test_it_is_not_ready_while_its_first_files_cannot_be_written(self) -> None:
        obstacle = self.folder / "out/k"
        obstacle.mkdir(parents=True)
        agent = self.agent(prefix(files={"directory": str(obstacle.parent), "reload": ["/bin/false"]}))
        agent.await_log("is in the way")
        self.assertEqual(fetch(agent.address, "/readyz").status, 503)
        obstacle.rmdir()
        eventually(lambda: fetch(agent.address, "/readyz").status == 200)
        self.assertEqual(obstacle.read_text(), "good")

    @needs_namespaces
    def test_as_process_1_it_reaps_orphans_reloads_and_stops(self) -> None:
        agent = self.new_agent(prefix(check=[self.script("check", "(true &)")]))
        server = self.start_under(agent, "unshare", "--pid", "--kill-child", "--mount-proc")
        [init] = children(server.process.pid)
        for _ in range(2):
            eventually(lambda: [Path(f"/proc/{pid}/comm").read_text() for pid in children(init)] == ["holdfast-agent\n"],
                       tolerate=OSError)
            output("nsenter", f"--target={init}", "--pid", "--mount", AGENT, "--config", agent.file, "--reload=1")
        self.assertEqual(agent.client().local(KEY).value, "good")
        os.kill(init, signal.SIGTERM)
        self.assertEqual(server.exit_code(), 0)
        self.assertTrue((agent.disk / "agent.events").exists())

    @needs_namespaces
    def test_a_reload_that_would_exceed_the_memory_limit_fails(self) -> None:
        for number in range(15):
            self.store.put(f"/config/{number}", "x" * 1_000_000)
        agent, limit = self.new_agent(), self.folder / "memory.max"
        limit.write_text("40000000")
        server = self.start_under(agent, "unshare", "--mount", "sh", "-ec", 'mount --bind "$0" /sys/fs/cgroup; exec "$@"', self.folder)
        self.assertIn("max_bytes in force for /config/: 20000000\n", output(AGENT, "--config", agent.file, "--dump"))
        reload = (AGENT, "--config", agent.file, f"--reload={server.process.pid}")
        self.assertIn("the memory limit is 38 MiB", run(*reload).stderr)
        limit.write_text("4000000000")
        output(*reload)
        server.stop()


if __name__ == "__main__":
    main()
