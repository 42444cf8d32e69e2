"""Reads ctest's JUnit file, and names the slowest tests and what was skipped or has failed."""

import argparse
import math
import re
from dataclasses import dataclass
from pathlib import Path
from xml.etree import ElementTree

SLOWEST_SHOWN = 10
FAILED_CASES_SHOWN = 5
WEIGHTS_HEADING = ("# Each test's seconds, and the percentage of one core that it uses. "
                   "`./dev weigh` writes this.\n")
# These match the output of GoogleTest, of unittest and of our own scripts.
SKIPPED_CASE = re.compile(r"^\[  SKIPPED \] (\S+) \(|^(.*\.\.\. skipped .*)|^skipped: (.*)", re.M)
SKIPPED_COUNT = re.compile(r"^(?:OK|FAILED) \(.*(skipped=\d+)", re.M)
FAILED_CASE = re.compile(r"^(?:.*: Failure\n(?:.*\n){0,6}|(?:FAIL|ERROR): .*\n|\w+Error: .*\n)",
                         re.M)


@dataclass(frozen=True)
class Result:
    name: str
    outcome: str  # passed, failed or skipped
    seconds: float
    output: str

    def cpu_seconds(self) -> float:
        """Returns what run_test.sh has printed, or 0 if ctest has killed it."""
        times = re.findall(r"^CPU seconds: (\S+) \+ (\S+)$", self.output, re.M)
        return sum(float(time.replace(",", ".")) for time in times[-1]) if times else 0

    def skipped_cases(self) -> list[str]:
        names = ["".join(groups) for groups in SKIPPED_CASE.findall(self.output)]
        return names or SKIPPED_COUNT.findall(self.output)


def read(junit: Path) -> list[Result]:
    results = []
    for case in ElementTree.parse(junit).iter("testcase"):
        outcome = {"run": "passed", "disabled": "skipped"}.get(case.attrib["status"], "failed")
        # ctest also calls a test skipped that it could not start.
        if any(one.attrib["message"].startswith("SKIP_") for one in case.iter("skipped")):
            outcome = "skipped"
        results.append(Result(case.attrib["name"], outcome, float(case.attrib["time"]),
                              case.findtext("system-out", "")))
    return results


def summary(results: list[Result]) -> str:
    lines = [f"{'The slowest tests':<52}{'seconds':>8}{'CPU':>8}"] if results else []
    for result in sorted(results, key=lambda result: -result.seconds)[:SLOWEST_SHOWN]:
        lines.append(f"  {result.name:<50}{result.seconds:>8.0f}{result.cpu_seconds():>8.0f}")
    for result in results:
        if result.outcome == "skipped":
            lines.append(": ".join(["Skipped", result.name, *result.skipped_cases()[:1]]))
        else:
            lines += [f"Skipped in {result.name}: {case}" for case in result.skipped_cases()]
    # The failures are repeated here, because often only the end of a long log is kept.
    for result in (result for result in results if result.outcome == "failed"):
        cases = "".join(FAILED_CASE.findall(result.output)[:FAILED_CASES_SHOWN])
        lines += [f"Failed: {result.name}", *(f"  {line:.300}" for line in cases.splitlines())]
    return "\n".join(lines)


def record_weights(results: list[Result], file: Path) -> None:
    """Replaces the lines of the tests that passed, and keeps the others."""
    lines = {line.split()[0]: line for line in re.findall(r"^\w.*\n", file.read_text(), re.M)}
    for result in (result for result in results if result.outcome == "passed"):
        percent = math.ceil(100 * result.cpu_seconds() / result.seconds)
        lines[result.name] = f"{result.name:<39} {math.ceil(result.seconds):>4} {percent:>4}\n"
    file.write_text(WEIGHTS_HEADING + "".join(sorted(lines.values())))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("junit", type=Path)
    parser.add_argument("--record", type=Path, help="write the tests' weights to this file instead")
    options = parser.parse_args()
    if options.record:
        record_weights(read(options.junit), options.record)
    else:
        print(f"\n{summary(read(options.junit))}")


if __name__ == "__main__":
    main()
