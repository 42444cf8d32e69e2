"""A cluster whose prefix /config/ is staged, and the programs that take part in its rollouts."""

import importlib.util
import json
import os
import re
import subprocess
import sys
from pathlib import Path

from agent import agents
from agent.agents import BUILD, SOURCE
from harness.waiting import PATIENCE

PYTHON_CLIENT = {"HOLDFAST_LIBRARY": str(BUILD / "client/libholdfast.so"),
                 "PYTHONPATH": str(SOURCE / "client/python")}
os.environ.update(PYTHON_CLIENT)

# The client is imported under another name, because the generated messages are also in a package
# `holdfast`.
_spec = importlib.util.spec_from_file_location("holdfast_client",
                                               SOURCE / "client/python/holdfast/__init__.py")
holdfast = sys.modules[_spec.name] = importlib.util.module_from_spec(_spec)
_spec.loader.exec_module(holdfast)

# This program prints each new value of /config/a, and has no signal handler.
SERVICE = """
import sys, time, holdfast
client = holdfast.Client(endpoints=sys.argv[1:], prefixes=[
    {"prefix": "/config/", "policy": "fail-static", "memory_only": True}])
value = b"old"
while True:
    if (now := client.mirror("/config/").get("/config/a").value) != value:
        print((value := now).decode(), flush=True)
    if value == b"raise" and sys.stdin.readline():
        raise ValueError(value)
    if value == b"raise in with" and sys.stdin.readline():
        with client:
            raise ValueError(value)
    time.sleep(0.01)
"""


class Staged(agents.AgentTest):
    def setUp(self):
        super().setUp()
        self.endpoints, self.login = "", []

    def stage(self, *options, size=1):
        self.start_store(size)
        self.store.put("/config/a", "old")
        quick = [] if any("--step-time" in one for one in options) else ["--step-time=200ms"]
        self.ctl("rule", "set", "/config/", "--staged", *quick, *options)

    def run_program(self, command, variables, **streams):
        process = self.enterContext(subprocess.Popen(
            command, cwd=self.folder, env=agents.ENVIRONMENT | variables, text=True,
            stdin=subprocess.PIPE, stdout=subprocess.PIPE, **streams))
        self.addCleanup(process.kill)
        return process

    def spawn(self, *words):
        endpoints = self.endpoints or ",".join(member.client for member in self.members)
        timeout = [] if words[0].startswith("--timeout") else [f"--timeout={PATIENCE}s"]
        return self.run_program(["holdfastctl", *timeout, *words],
                                {"HOLDFAST_ENDPOINTS": endpoints}, stderr=subprocess.STDOUT)

    def ctl(self, *words, code=0, given=""):
        process = self.spawn(*words)
        output = process.communicate(given, PATIENCE)[0]
        self.assertEqual(process.returncode, code, f"{words}\n{output}")
        return output

    def canary(self, check, *options):
        lines = self.spawn("canary", "/config/", "--check", check, *options).stdout
        self.assertTrue(any("Waiting for changes" in line for line in iter(lines.readline, "")))

    def mirror(self, **options):
        options = {"endpoints": [member.client for member in self.members],
                   "prefixes": [agents.prefix(policy="fail-static")], **options}
        for one in options["prefixes"]:
            one["memory_only"] = True
        client = self.enterContext(holdfast.Client(**options))
        return client.mirror(options["prefixes"][0]["prefix"])

    def service(self):
        return self.run_program([sys.executable, "-c", SERVICE, self.member.client], PYTHON_CLIENT,
                                stderr=subprocess.DEVNULL)

    @staticmethod
    def catches(process, signal):
        mask = re.search(r"SigCgt:\s*(\w+)", Path(f"/proc/{process.pid}/status").read_text())[1]
        return int(mask, 16) >> (signal - 1) & 1

    def propose(self, value):
        self.ctl("put", "--staged", "--no-wait", "/config/a", value)

    def status(self, *options):
        output = self.ctl(*self.login, "-w", "json", "rollout", "status", "/config/", *options)
        return json.loads(output[output.index("{"):])["prefixes"][0]

    def rollout(self):
        return self.status()["rollouts"][0]

    def await_state(self, state):
        def reached():
            rollout = self.rollout()
            self.assertIn(rollout["state"], ("waiting", "trying", "watching", state), rollout)
            return rollout["state"] == state and rollout

        return agents.await_result(reached)

    def stored(self):
        return self.store.get("/config/a").value

    def leader(self):
        return next((one for one in self.members if one.status().get("leader") == one.id()), None)
