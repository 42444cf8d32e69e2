"""Takes the screenshots of docs/run/web-ui.md, and measures how long the web UI takes to load.

ui_test.py BUILD_DIR --pictures [DIR]     DIR is docs/images by default
"""

import json
import statistics
import sys
from contextlib import closing
from pathlib import Path

from ui.chromium import Tab
from ui.pages import Pages, entry, rollout

IMAGES = Path(sys.argv[3]) if sys.argv[3:] else Path(__file__).resolve().parents[2] / "docs/images"
LOADS = 21
# This script records the time at which the first frame with the members' table has been drawn.
STOPWATCH = """window.shown = new Promise(done => new MutationObserver(() => document.querySelector('#members') &&
    requestAnimationFrame(() => setTimeout(() => done(performance.now())))).observe(document, {childList: true, subtree: true}))"""


def limits(rate: int, burst: int) -> str:
    return json.dumps({"requests_per_second": rate, "burst": burst, "timeout_ms": 2500}, indent=2)


class Pictures(Pages):
    def shoot(self, name: str, scheme: str, height: int) -> None:
        self.tab.resize(1100, height)
        self.tab.scheme(scheme)
        self.tab.js("scrollTo(0, 0)")
        self.tab.send("Input.dispatchMouseEvent", type="mouseMoved", x=0, y=0)
        (IMAGES / f"ui-{name}.png").write_bytes(self.tab.screenshot())

    def test_pictures(self):
        tab, member = self.tab, self.start("node1", "node2", "node3")
        for name in ("root", "deploy", "oncall"):
            member.call("auth/user/add", name=name, password=name[::-1])
            member.call("auth/user/grant", user=name, role="root")
        member.call("auth/enable")
        deploy, oncall = member.token("deploy"), member.token("oncall")
        features = "".join(f"feature_{n:02}\n" for n in range(60))
        member.write({"/config/bots/features": features, "/config/bots/threshold": "30", "/config/edge/limits": limits(200, 50),
                      "/config/edge/tls/ciphers": "modern", "/config/edge/tls/min-version": "1.2",
                      **{f"/config/edge/routes/{name}": f"{name}.internal:443" for name in ("api", "assets", "login", "www")},
                      **{f"/config/flags/{name}": "off" for name in ("dark-launch", "new-checkout")}}, "first import", deploy)
        raised = member.write({"/config/edge/limits": limits(500, 120)}, "raise limits for the sale", oncall)
        good = member.write({"/config/flags/new-checkout": "on"}, "release 2.14", deploy)
        bad = member.write({"/config/bots/features": features * 3}, "regenerate features", deploy)
        for client in range(24):
            self.members[client % 3].report(client, "proxy", "/config/bots/", good, bad, "180 features exceed the limit of 100", token=deploy)
        for client, (name, prefix) in enumerate([("edge", "/config/edge/")] * 12 + [("checkout", "/config/flags/")] * 6, 100):
            member.report(client, name, prefix, bad, token=deploy)

        self.visit()
        self.log_in("oncall")
        tab.sees("×\u00a024", "#clients")
        self.shoot("cluster", "light", 612)
        self.visit(keys="/config/")
        tab.click("Diff", entry(raised))
        tab.sees("burst", "#history")
        self.shoot("keys", "dark", 806)
        self.visit(keys="/config/edge/")
        tab.sees("7 keys", "#keys")
        tab.click("Undo", entry(raised))
        tab.sees("Reason", "dialog")
        tab.type("the sale is over")
        self.shoot("undo", "light", 620)

    def test_picture_of_rollouts(self):
        tab, member = self.tab, self.start("node1")
        for name in ("root", "deploy", "oncall"):
            member.call("auth/user/add", name=name, password=name[::-1])
            member.call("auth/user/grant", user=name, role="root")
        member.call("auth/enable")
        deploy, key = member.token("deploy"), "/config/edge/limits"
        member.write({key: limits(100, 50)}, "first import", deploy)
        member.stage("/config/", deploy)
        for _ in range(3):
            self.canary("/config/", "if grep -q ': 0,' {}/edge/limits; then echo the rate is 0; exit 1; fi", "--user", "deploy:yolped")
        self.visit(rollouts="")
        self.log_in("oncall")
        member.propose({key: limits(200, 50)}, "more capacity", deploy)
        member.steer("/config/", "PUSH", "customers are being throttled", deploy)
        tab.sees("rejected it", rollout(member.propose({key: limits(0, 50)}, "regenerate limits", deploy)))
        trying = rollout(member.propose({key: limits(500, 50)}, "raise limits for the sale", deploy))
        tab.sees("served by 3 of 3", trying)
        tab.click("Diff", trying)
        tab.sees("burst", trying)
        self.shoot("rollouts", "light", 720)

    def test_time_to_load(self):
        self.start("node1", "node2", "node3")
        times = {"in a new window, whose processes have to start": [], "in a tab that is open": []}
        for _ in range(LOADS):
            with closing(Tab(self.browser)) as tab:
                tab.send("Network.setCacheDisabled", cacheDisabled=True)
                tab.send("Page.addScriptToEvaluateOnNewDocument", source=STOPWATCH)
                for taken in times.values():
                    tab.go(f"http://{self.members[0].client}/ui/")
                    taken.append(tab.js("shown"))
        print(f"\nfrom the request to the members' table, without a cache, {LOADS} loads each")
        for how, taken in times.items():
            print(f"{how}: median {statistics.median(taken):.0f} ms, {min(taken):.0f} to {max(taken):.0f} ms")
