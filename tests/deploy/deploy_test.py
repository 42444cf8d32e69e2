#!/usr/bin/env python3
"""Tests the Grafana and Prometheus files in deploy/ against real members.

deploy_test.py BUILD_DIR SOURCE_DIR [TEST...]     (built: holdfastd)
"""

import json
import re
import sys
import unittest

from deploy import deployed
from harness.members import Cluster

SOURCE = sys.argv[2]


class Deployed(Cluster):
    def test_each_metric_that_is_asked_for_exists(self) -> None:
        """Also checks the labels by which the queries select each metric."""
        members = self.start_cluster("abc", "--auto-tls", "--listen-metrics-urls=https://127.0.0.1:0")
        # The metrics of rollouts and limits have a series only for a prefix with such a rule.
        rule = json.dumps({"rule": {"prefix": "L2Mv", "staged": True}})
        self.assertEqual(members[0].request("POST", "/v3/holdfast/rollout/set-rule", rule)[0], 200)
        limits = json.dumps({"limits": {"prefix": "L2Mv", "max_keys": 1}})
        self.assertEqual(members[0].request("POST", "/v3/holdfast/rollout/set-limits", limits)[0], 200)
        # A member updates them in the background, and before it reports the status.
        self.assertEqual(members[0].request("POST", "/v3/holdfast/rollout/status", "{}")[0], 200)
        pages = ""
        for member in members:
            for alarm in ("NOSPACE", "CORRUPT"):  # An alarm has a series only while it is active.
                request = json.dumps({"action": "ACTIVATE", "memberID": "1", "alarm": alarm})
                self.assertEqual(member.request("POST", "/v3/maintenance/alarm", request)[0], 200)
            pages += member.request("GET", "/metrics")[1].decode()
        series = re.findall(r"^(\w+)(?:\{(.*)\})? ", pages, flags=re.MULTILINE)
        queries = [(alert["alert"], alert["expr"]) for alert in deployed.alerts(SOURCE) if not deployed.is_about_agents(alert)]
        for where, query in [*queries, *deployed.dashboard_queries(SOURCE)]:
            with self.subTest(where):
                self.assertTrue(deployed.metrics_in(query))
                self.assertLessEqual(deployed.metrics_in(query), {name for name, _ in series} | {"up"})
                for metric, matchers in re.findall(r"(\w+)\{(.*?)\}", query):
                    for label, values in re.findall(r'(\w+)=~?"(.*?)"', matchers):
                        for value in values.split("|") if label != "job" else ():
                            self.assertTrue(any(name == metric and f'{label}="{value}"' in labels
                                                for name, labels in series), (metric, label, value))

    def test_panels_do_not_overlap(self) -> None:
        taken: set[tuple[int, int]] = set()
        for panel in deployed.dashboard(SOURCE)["panels"]:
            place = panel["gridPos"]
            cells = {(place["x"] + x, place["y"] + y)
                     for x in range(place["w"]) for y in range(place["h"])}
            self.assertFalse(cells & taken, panel["title"])
            self.assertLessEqual(place["x"] + place["w"], 24, panel["title"])
            taken |= cells


if __name__ == "__main__":
    unittest.main(argv=[sys.argv[0], *sys.argv[3:]])
