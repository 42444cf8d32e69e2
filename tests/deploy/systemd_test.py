#!/usr/bin/env python3
"""Tests the units under a live systemd, with their users and sandboxes in force.

systemd_test.py BUILD_DIR SOURCE_DIR [TEST...]     (built: holdfastd, holdfastctl, holdfast-agent)
"""

import json
import sys
import unittest
from pathlib import Path

from deploy import live_systemd
from harness.waiting import PATIENCE, eventually

BUILD, SOURCE = (Path(argument).resolve() for argument in sys.argv[1:3])
SOCKET = "unix:///run/holdfast-agent/agent.sock"
AGENT = "holdfast-agent"
AS_READER = "setpriv --reuid www-data --regid www-data --clear-groups"


class Units(unittest.TestCase):
    def setUp(self) -> None:
        self.machine = self.enterContext(live_systemd.booted(BUILD, SOURCE))
        self.sh = self.machine.sh
        self.sh(f"systemctl start holdfastd; holdfastctl --timeout {PATIENCE}s put /config/db/password one")

    def show(self, name: str, unit: str = AGENT) -> str:
        return self.sh(f"systemctl show -P {name} {unit}")

    def edit(self, unit: str, text: str) -> None:
        folder = self.machine.root / f"etc/systemd/system/{unit}.d"
        folder.mkdir(exist_ok=True)
        (folder / "override.conf").write_text(text)
        self.sh("systemctl daemon-reload")

    def configure(self, listen=("unix:/run/holdfast-agent/agent.sock",), name: str = "agent", **fields) -> None:
        (self.machine.root / f"etc/holdfast/{name}.json").write_text(json.dumps({
            "endpoints": ["127.0.0.1:2379"], "listen": [{"address": address} for address in listen],
            "prefixes": [{"prefix": "/config/", **fields}]}))

    def assert_serves(self, address: str = SOCKET) -> None:
        self.assertEqual(self.sh(f"holdfastctl --timeout {PATIENCE}s --endpoints {address} get /config/db/password "
                                 "--print-value-only"), "one")

    def assert_reload_fails(self, reason: str) -> None:
        self.assertNotEqual(self.machine.run(f"systemctl reload {AGENT}").returncode, 0)
        self.assertIn(reason, self.show("StatusText"))
        self.assert_serves()

    def assert_stops_in_order(self) -> None:
        self.sh(f"systemctl stop {AGENT}; test -e /var/lib/holdfast-agent/copies/agent.events")
        self.assertEqual((self.show("Result"), self.show("NRestarts")), ("success", "0"))

    def test_reloads_keep_the_main_process_and_an_orderly_stop(self) -> None:
        self.sh(f"systemctl start {AGENT}")
        main = self.show("MainPID")
        self.sh(f"systemctl reload {AGENT}; systemctl reload {AGENT}")
        self.assertEqual((self.show("MainPID"), self.show("SubState")), (main, "running"))
        self.assert_serves()
        self.assert_stops_in_order()
        self.sh(f"systemctl start {AGENT}; systemctl reload {AGENT}; kill -9 $(cat /var/lib/holdfast-agent/copies/agent.lock)")
        eventually(lambda: self.show("NRestarts") == "1")
        self.assert_serves()

    def test_a_reload_cannot_drop_a_socket_of_systemd(self) -> None:
        unix, held, own = "unix:/run/holdfast-agent/agent.sock", "127.0.0.1:2479", "127.0.0.1:2480"
        self.edit(f"{AGENT}.socket", f"[Socket]\nListenStream={held}\n")
        self.configure([unix, held, own])
        self.sh(f"systemctl start {AGENT}")
        for kept, dropped in ((unix, held), (held, unix)):
            self.configure([kept])
            self.assert_reload_fails(dropped)
            self.configure([unix, held])
            self.sh(f"systemctl reload {AGENT}")
            self.assert_serves(held)

    def test_files_inherit_the_group_of_a_setgid_directory(self) -> None:
        self.sh(f"install -d -o {AGENT} -g www-data -m 2750 /srv/app")
        self.edit(f"{AGENT}.service", "[Service]\nReadWritePaths=/srv/app\n")
        for verb, directory in (("start", "/srv/app"), ("reload", "/srv/app/new")):
            self.configure(files={"directory": directory, "mode": "0640", "check": ["/bin/true"]})
            self.assertEqual(self.sh(f"systemctl {verb} {AGENT}; {AS_READER} cat {directory}/db/password"), "one")
        self.sh("holdfastctl put /config/db/password two")
        eventually(lambda: self.sh(f"{AS_READER} cat /srv/app/new/db/password") == "two")

    def test_a_reload_names_the_setting_that_files_need(self) -> None:
        self.sh(f"install -d -o {AGENT} /srv/app")
        settings = "[Service]\n"
        for name, value in (("ReadWritePaths=", "/srv/app"), ("SupplementaryGroups=", "www-data")):
            self.configure()
            self.sh(f"systemctl restart {AGENT}")
            self.assert_serves()
            self.configure(files={"directory": "/srv/app", "mode": "0640", "group": "www-data"})
            self.assert_reload_fails(name)
            self.edit(f"{AGENT}.service", settings := f"{settings}{name}{value}\n")
        self.assertEqual(self.sh(f"systemctl restart {AGENT}; {AS_READER} cat /srv/app/db/password"), "one")

    def test_an_instance_has_started_once_its_files_exist_and_an_upgrade_reloads_it(self) -> None:
        unit, lock = f"{AGENT}@web", "cat /var/lib/holdfast-agent-web/holdfast/agent.lock"
        self.configure(["127.0.0.1:2479"], "agent-web", files={"directory": "/srv/web"})
        self.sh(f"systemctl stop holdfastd; systemctl start --no-block {unit}")
        eventually(lambda: "no files for /config/" in self.show("StatusText", unit))
        self.sh(f"{AGENT} --config /etc/holdfast/agent-web.json --reload {self.show('MainPID', unit)}")
        self.assertEqual(self.show("ActiveState", unit), "activating")
        self.assertEqual(self.sh(f"systemctl start holdfastd {unit}; cat /srv/web/db/password"), "one")
        self.sh(f"systemctl stop holdfastd; systemctl restart {unit}")
        # The host's policy may forbid packages to touch services.
        self.sh("[ ! -e /usr/sbin/policy-rc.d ] || mount --bind /bin/true /usr/sbin/policy-rc.d")
        before = self.sh(lock)
        self.sh("set -- configure 0.0.1\n" + (SOURCE / "deploy/debian/holdfast-agent.postinst").read_text())
        self.assertNotEqual(self.sh(lock), before)
        self.sh("set -- remove\n" + (SOURCE / "deploy/debian/holdfast-agent.prerm").read_text())
        self.assertEqual(self.show("ActiveState", unit), "inactive")

    def test_an_upgrade_fails_if_the_member_does_not_start_again(self) -> None:
        script = "set -- configure 0.0.1\n" + (SOURCE / "deploy/debian/holdfast-server.postinst").read_text().replace(
            "#DEBHELPER#", "systemctl try-restart holdfastd || true")
        self.sh(script)
        self.edit("holdfastd.service", "[Service]\nEnvironment=HOLDFAST_STORE_FORMAT=3\n")
        failed = self.machine.run(script)
        self.assertIn("upgrade no other member", failed.stderr)
        self.assertEqual(failed.returncode, 1)
        self.assertNotEqual(self.show("ActiveState", "holdfastd"), "active")
        self.sh(script)  # A member that was not running does not block the package.

    def test_a_backup_is_taken_and_a_replaced_member_stays_down(self) -> None:
        self.sh("mkdir -p /root; echo /opt/holdfastctl backup backups > /root/holdfast-backup.sh\n"
                "systemctl start holdfast-backup@root; holdfastctl backup verify /root/backups")
        self.sh("systemctl stop holdfastd; echo 1.2.3 > /var/lib/holdfast/data/replaced; systemctl start holdfastd || true")
        self.assertIn("was replaced", self.show("StatusText", "holdfastd"))
        self.assertEqual([self.show(name, "holdfastd") for name in ("SubState", "ExecMainStatus")], ["failed", "0"])


if __name__ == "__main__":
    unittest.main(argv=[sys.argv[0], "-v", *sys.argv[3:]])
