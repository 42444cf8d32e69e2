#!/usr/bin/env python3
"""Runs Traefik on an agent's directory of files, and nginx on a mount of one subdirectory.

files_proxies_test.py BUILD_DIR SOURCE_DIR     (built: holdfastd, holdfast-agent)
"""

import json
import signal
import subprocess
import unittest
from pathlib import Path

from agent.agents import ENVIRONMENT, AgentTest, Loops, main, prefix
from agent.calls import fetch
from agent.directories import UNSHARE, change_files, needs_mounts, scan
from agent.proxies import NGINX, NGINX_TEMP_PATHS, TRAEFIK, TRAEFIK_FLAGS
from harness.scratch import open_log
from harness.waiting import eventually

CHANGES = 50


def route(name: str, version: str) -> str:
    """Returns a file for Traefik, which makes it answer /NAME with the header `Version`."""
    return json.dumps({"http": {
        "routers": {name: {"rule": f"Path(`/{name}`)", "service": "noop@internal",
                           "middlewares": [name]}},
        "middlewares": {name: {"headers": {"customResponseHeaders": {"Version": version}}}}}})


def files_of(version: str) -> dict[str, str]:
    """Each version changes three files, adds one, and removes the one of the version before."""
    return {"shop.yml": route("shop", version), f"routes/{version}.yml": route(version, version),
            "nginx/shop.conf": f"location = /shop {{ return 200 {version}; }}",
            "nginx/page": version}


def workers_of(nginx: subprocess.Popen) -> list[str]:
    return Path(f"/proc/{nginx.pid}/task/{nginx.pid}/children").read_text().split()


@needs_mounts
@unittest.skipUnless(NGINX and TRAEFIK, "nginx or Traefik is not installed: ./dev setup")
class Proxies(AgentTest):
    def setUp(self):
        super().setUp()
        self.start_store()
        self.out, self.in_store = self.folder / "out", {}
        self.traefik, self.nginx = self.address(), self.address()

    def launch(self, name, *command):
        log = self.enterContext(open_log(name))
        process = self.enterContext(subprocess.Popen(command, cwd=self.folder, env=ENVIRONMENT,
                                                     stdout=log, stderr=log))
        self.addCleanup(process.terminate)
        return process

    def start_proxies(self):
        self.launch("traefik", TRAEFIK, *TRAEFIK_FLAGS, f"--entrypoints.web.address={self.traefik}",
                    f"--providers.file.directory={self.out}",
                    "--providers.providersthrottleduration=1ms")
        (self.folder / "mount").mkdir()
        (self.folder / "nginx.conf").write_text(f"""
            daemon off; user root; pid nginx.pid; error_log stderr; events {{}}
            http {{ access_log off; {NGINX_TEMP_PATHS}
              server {{ listen {self.nginx}; root mount; include mount/*.conf; }} }}""")
        with_mount = [*UNSHARE, "sh", "-c", 'mount --bind out/nginx mount && exec "$@"', "sh"]
        return self.launch("nginx", *with_mount, NGINX, "-p", self.folder, "-c", "nginx.conf",
                           "-e", "stderr")

    def put(self, version):
        before, self.in_store = self.in_store, files_of(version)
        return change_files(self.store, before, self.in_store)

    def routed(self, name):
        return fetch(self.traefik, f"/{name}").headers.get("Version")

    def served(self):
        return {self.routed("shop"), *(fetch(self.nginx, page).text for page in ("/shop", "/page"))}

    def make_traefik_scan(self, mark):
        (self.folder / "mine").write_text(route("mine", mark))
        (self.folder / "mine").rename(self.out / "mine.yml")
        eventually(lambda: self.routed("mine") == mark)

    def test_they_serve_each_accepted_change_and_no_rejected_one(self):
        # The check of a bad change lasts for as long as the file `hold` exists.
        check = self.script("check", """grep -q rejected "$1"/nginx/page || exit 0
                                        cp "$1"/nginx/page checking
                                        while [ -e hold ]; do sleep 0.01; done; exit 1""")
        reload = self.script("reload", "test ! -e nginx.pid || kill -HUP $(cat nginx.pid)")
        self.put(accepted := "accepted-0")
        agent = self.agent(prefix(files={"directory": str(self.out), "check": [check, "{}"],
                                         "check_timeout": "1h", "reload": [reload],
                                         "reload_delay": "0s"}))
        eventually(lambda: scan(self.out) == self.in_store)
        nginx = self.start_proxies()
        eventually(lambda: self.served() == {accepted}, tolerate=ConnectionError)

        def look():
            for version in self.served():
                self.assertRegex(version, r"^accepted-\d+$")
            self.assertNotIn("rejected", str(scan(self.out)))

        with Loops(look, pace=0.01) as users:
            for number in range(1, CHANGES + 1):
                old_worker, = workers_of(nginx)
                if number % 3 == 1:
                    (self.folder / "hold").touch()
                    revision = self.put(version := f"rejected-{number}")
                    eventually(lambda: (self.folder / "checking").read_text() == version,
                               tolerate=FileNotFoundError)
                    nginx.send_signal(signal.SIGHUP)
                    self.make_traefik_scan(f"mark-{number}")
                    users.until(lambda: old_worker not in workers_of(nginx))
                    self.assertEqual((self.served(), self.routed(version)), ({accepted}, None))
                    (self.folder / "hold").unlink()
                    users.until(lambda: f"revision {revision} of /config/ is rejected"
                                in fetch(agent.address, "/readyz").text)
                else:
                    previous, accepted = accepted, f"accepted-{number}"
                    self.put(accepted)
                    users.until(lambda: old_worker not in workers_of(nginx))
                    users.until(lambda: self.routed("shop") == self.routed(accepted) == accepted
                                and not self.routed(previous))
                users.await_progress(1)
                self.assertEqual(self.served(), {accepted})


if __name__ == "__main__":
    main()
