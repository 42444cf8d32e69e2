"""Lists the changelog's upgrade steps that the examples of the last release's manual need."""

from typing import NamedTuple


class Step(NamedTuple):
    note: str  # Words of the upgrade note that tells users about this change.
    page: str
    old: str  # It occurs exactly once on the release's page.
    new: str


STEPS: list[Step] = [
    Step("the field `readers`", "docs/run/agent.md",
         '{"address": "127.0.0.1:2479"}', '{"address": "127.0.0.1:2479", "readers": "anybody"}'),
    Step("`--format consul`", "docs/run/backup.md",
         "apply /config/ config.json", "apply /config/ config.json --format consul"),
    Step("`--retry`", "docs/run/ci.md", "once without --refuse-reversal", "once with --retry"),
    Step("`--show-secrets`", "docs/run/files.md",
         "web --prune --yes --why", "web --prune --yes --show-secrets --why"),
    Step("`apply` exits with 6", "docs/run/files.md",
         "holdfastctl apply /nginx/ web --prune --yes\n",
         "holdfastctl apply /nginx/ web --prune --yes || [ $? = 6 ]\n"),
    Step("a notice about the cluster version", "docs/run/prefix-limits.md",
         "holdfastctl: this was the cluster's first limit, so its members can no longer go back "
         "...\n", ""),
    Step("a notice about the cluster version", "docs/run/prefix-limits.md",
         "holdfastctl: this was the cluster's first rate in bytes, so its members can no longer go "
         "back ...\n", ""),
    *(Step("no longer tell you to copy them", "docs/run/production.md",
           f"members/{name}: copy its files to", f"members/{name}: its files belong in")
      for name in "abc"),
    Step("no longer tell you to copy them", "docs/run/production.md",
         "renewed; copy its .crt and .key files to the member", "renewed; ..."),
    Step("`store undo` names no release", "docs/run/two-stores.md",
         "Start this member with release 0.15.0 or later.", "Start this member."),
    Step("`--show-secrets`", "docs/run/rollback.md",
         "diff 3 4 /config/", "diff 3 4 /config/ --show-secrets"),
    Step("name `fail-static`", "docs/run/rollback.md",
         '{"prefix": "/config/"}', '{"prefix": "/config/", "policy": "fail-static"}'),
    # With its library, Debian 12's Abseil causes a warning.
    Step("GCC 16", "docs/use/library.md",
         "g++ -std=c++20 edge.cc", "g++ -std=c++20 -Wno-cpp edge.cc"),
]
