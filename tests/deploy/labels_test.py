#!/usr/bin/env python3
"""Checks that every test is labeled deterministic or real-time, and that the label is true.

A deterministic test must not use the real clock.

labels_test.py BUILD_DIR SOURCE_DIR
"""

import json
import re
import subprocess
import sys
import unittest
from pathlib import Path

BUILD, SOURCE = (Path(argument).resolve() for argument in sys.argv[1:3])

# Matches calls that read the real clock, wait on it, or start a server or a client that does.
REAL_TIME = re.compile(
    r"\b(sleep_for|SleepFor|usleep|Eventually|steady_clock::now|system_clock::now|absl::Now"
    r"|MonotonicNs|wait_for|wait_until|\w+WithTimeout|set_deadline|RealClock|BuildAndStart"
    r"|TestServer>|Client::Open|hf_open|Server::Start|LocalCluster::Start|poll|popen)\(")
# Matches comments, strings, and the line after a comment that explains why no result depends on the
# time.
IGNORED = re.compile(r'// No deadline: .*\n.*|//.*|"(?:\\.|[^"\\\n])*"')


def with_helpers(path, found):
    """Adds the source, the helpers under tests/ that it includes, and their implementations."""
    if path in found or not path.exists() or path.name == "eventually.h":
        return found
    found.add(path)
    for name in re.findall(r'^#include "(.*)"', path.read_text(), re.MULTILINE):
        header = SOURCE / name if name.startswith("tests/") else path.parent / name
        with_helpers(header, found)
        if header in found:
            with_helpers(header.with_suffix(".cc"), found)
    return found


def uses_of_real_time(source):
    return sorted(f"{path.name}: {use}" for path in with_helpers(source, set())
                  for use in set(REAL_TIME.findall(IGNORED.sub("", path.read_text()))))


class Labels(unittest.TestCase):
    def test_each_test_has_one_label_and_a_real_time_test_takes_a_core(self):
        # Even to list the tests, ctest writes a log into the directory where it starts.
        listing = subprocess.check_output(["ctest", "--show-only=json-v1"], cwd=BUILD / "tests")
        tests = json.loads(listing)["tests"]
        self.assertGreater(len(tests), 100)
        for test in tests:
            properties = {one["name"]: one["value"] for one in test["properties"]}
            timing = {"deterministic", "real-time"} & set(properties.get("LABELS", ()))
            self.assertEqual(len(timing), 1, f"{test['name']}: add it with holdfast_add_test")
            self.assertEqual("RESOURCE_GROUPS" in properties, "real-time" in timing, test["name"])

    def test_deterministic_sources_do_not_use_real_time(self):
        sources = (BUILD / "deterministic_sources.txt").read_text().splitlines()
        self.assertGreater(len(sources), 100)
        wrong = {source: uses for source in sources if (uses := uses_of_real_time(Path(source)))}
        self.assertEqual(wrong, {}, "use virtual time, or list these sources under REAL_TIME")

    def test_real_time_is_found_in_a_source_and_in_its_helpers(self):
        self.assertIn("eventually_test.cc: Eventually",
                      uses_of_real_time(SOURCE / "tests/base/eventually_test.cc"))
        self.assertIn("auth_member.cc: TestServer>",
                      uses_of_real_time(SOURCE / "tests/auth/auth_maintenance_test.cc"))


if __name__ == "__main__":
    unittest.main(argv=sys.argv[:1] + sys.argv[3:])
