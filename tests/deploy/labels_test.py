#!/usr/bin/env python3
"""Checks that every test is labeled deterministic or real-time, and that the label is true.

A deterministic test must not use the real clock, no test draws a seed of its own, and exactly the
pages with examples have a test.

labels_test.py BUILD_DIR SOURCE_DIR
"""

import json
import re
import subprocess
import sys
import unittest
from pathlib import Path

from manual.page import scenes

BUILD, SOURCE = (Path(argument).resolve() for argument in sys.argv[1:3])

# Matches calls that read the real clock, wait on it, or start a server or a client that does.
REAL_TIME = re.compile(
    r"\b(sleep_for|SleepFor|usleep|Eventually|steady_clock::now|system_clock::now|absl::Now"
    r"|MonotonicNs|wait_for|wait_until|\w+WithTimeout|set_deadline|RealClock|BuildAndStart"
    r"|TestServer>|Client::Open|hf_open|Server::Start|LocalCluster::Start|poll|popen)\(")
# Matches comments, strings, and the line after a comment that explains why no result depends on the
# time.
IGNORED = re.compile(r'// No deadline: .*\n.*|//.*|"(?:\\.|[^"\\\n])*"')

FRESH_SEED = re.compile(r"\bRandomSeed\(|std::random_device|absl::BitGen|random\.Random\(\)"
                        r"|(?<![\w.])random\.(rand\w+|getrandbits|choices?|sample|shuffle)\(")
MAY_DRAW = {
    "base/base_rng_test.cc": "tests the source of seeds",
    "replication/node/raft_node_test.cc": "an id for each start",
    "replication/simulation/main.cc": "./dev sim raft",
    "simulation/main.cc": "./dev sim",
    "wire/soak.py": "./dev soak",
}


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


def registered_tests():
    # Even to list the tests, ctest writes a log into the directory where it starts.
    listing = subprocess.check_output(["ctest", "--show-only=json-v1"], cwd=BUILD / "tests")
    return json.loads(listing)["tests"]


class Labels(unittest.TestCase):
    def test_each_test_has_one_label_and_a_real_time_test_has_a_weight(self):
        tests = registered_tests()
        self.assertGreater(len(tests), 100)
        for test in tests:
            properties = {one["name"]: one["value"] for one in test["properties"]}
            timing = {"deterministic", "real-time"} & set(properties.get("LABELS", ()))
            self.assertEqual(len(timing), 1, f"{test['name']}: add it with holdfast_add_test")
            resource = properties["RESOURCE_GROUPS"][0]["requirements"][0][".type"]
            self.assertEqual(resource == "weight", "real-time" in timing, test["name"])

    def test_exactly_the_pages_with_examples_have_a_test(self):
        tested = {SOURCE / test["command"][-1] for test in registered_tests()
                  if test["name"].startswith("examples_")}
        pages = {*tested, *SOURCE.glob("docs/run/*.md"), *SOURCE.glob("docs/use/*.md")}
        self.assertEqual(tested, {page for page in pages if scenes(page.read_text("utf-8"))},
                         "correct the list in tests/manual/CMakeLists.txt")

    def test_no_test_draws_a_fresh_seed(self):
        found = {str(path.relative_to(SOURCE / "tests")) for path in SOURCE.glob("tests/**/*")
                 if path.suffix in (".cc", ".h", ".py")
                 and FRESH_SEED.search(IGNORED.sub("", path.read_text()))}
        self.assertEqual(found, set(MAY_DRAW), "use TestSeed() in C++, and SEED in Python")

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
