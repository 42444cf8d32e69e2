#!/usr/bin/env python3
"""Tests the alerts in deploy/: their rules, when they fire, and their runbooks in the manual.

alerts_test.py BUILD_DIR SOURCE_DIR [TEST...]     (`./dev setup` puts promtool into BUILD_DIR/tools)
"""

import os
import re
import shutil
import subprocess
import sys
import tempfile
import unittest

import yaml

from deploy import deployed

BUILD, SOURCE = sys.argv[1], sys.argv[2]
SKIPPED = 77
PROMTOOL = shutil.which("promtool", path=os.path.join(BUILD, "tools")) or shutil.which("promtool")
RULES = os.path.join(SOURCE, "deploy", "prometheus", "holdfast-alerts.yaml")
CASES = os.path.join(SOURCE, "tests", "deploy", "alerts_test.yaml")
RUNBOOKS = "docs/run/monitor.md"


def read(path: str) -> str:
    with open(os.path.join(SOURCE, path), encoding="utf-8") as file:
        return file.read()


def anchors(page: str) -> set[str]:
    """Returns the anchors that GitHub generates for a page's headings."""
    return {re.sub(r"[^\w\- ]", "", title.lower()).replace(" ", "-")
            for title in re.findall(r"^#+ (.*)$", page, flags=re.MULTILINE)}


class Alerts(unittest.TestCase):
    def promtool(self, *arguments: str) -> None:
        if PROMTOOL is None:
            self.skipTest("promtool is missing")
        with tempfile.TemporaryDirectory() as folder:
            for file in (RULES, CASES):
                shutil.copy(file, folder)
            with open(os.path.join(folder, "dashboard.yaml"), "w", encoding="utf-8") as file:
                queries = deployed.dashboard_queries(SOURCE)
                rules = [{"record": f"panel:{number}", "expr": query}
                         for number, (_, query) in enumerate(queries)]
                yaml.safe_dump({"groups": [{"name": "dashboard", "rules": rules}]}, file)
            done = subprocess.run([PROMTOOL, *arguments], cwd=folder, text=True, check=False,
                                  stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
        self.assertEqual(done.returncode, 0, done.stdout)

    def test_prometheus_accepts_the_rules(self) -> None:
        self.promtool("check", "rules", os.path.basename(RULES))

    def test_prometheus_accepts_the_queries_of_the_dashboard(self) -> None:
        self.promtool("check", "rules", "dashboard.yaml")

    def test_each_fires_when_it_should(self) -> None:
        self.promtool("test", "rules", os.path.basename(CASES))

    def test_each_has_a_case_that_fires_and_one_that_does_not(self) -> None:
        with open(CASES, encoding="utf-8") as file:
            cases = [case for test in yaml.safe_load(file)["tests"] for case in test["alert_rule_test"]]
        names = {alert["alert"] for alert in deployed.alerts(SOURCE)}
        self.assertEqual({case["alertname"] for case in cases if case.get("exp_alerts")}, names)
        self.assertEqual({case["alertname"] for case in cases if not case.get("exp_alerts")}, names)

    def test_each_has_its_runbook(self) -> None:
        known = anchors(read(RUNBOOKS))
        for alert in deployed.alerts(SOURCE):
            with self.subTest(alert["alert"]):
                anchor = alert["alert"].lower()
                self.assertEqual(alert["annotations"]["runbook"], f"{RUNBOOKS}#{anchor}")
                self.assertIn(anchor, known)

    def test_each_selects_only_holdfast_jobs(self) -> None:
        """The same Prometheus may also monitor a real etcd."""
        for alert in deployed.alerts(SOURCE):
            for metric in deployed.metrics_in(alert["expr"]):
                with self.subTest(alert["alert"], metric=metric):
                    self.assertNotRegex(alert["expr"], rf'\b{metric}\b(?!{{job=~"\.\*holdfast\.\*")')


if __name__ == "__main__":
    passed = unittest.main(argv=[sys.argv[0], *sys.argv[3:]], exit=False).result.wasSuccessful()
    if passed and PROMTOOL is None:
        print("skipped: promtool is missing; `./dev setup` gets it")
        sys.exit(SKIPPED)
    sys.exit(not passed)
