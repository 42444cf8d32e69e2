"""A headless Chromium, driven by the DevTools protocol over a pair of pipes."""

import base64
import itertools
import json
import os
import select
import shutil
import signal
import subprocess
import tempfile
from pathlib import Path

from harness.waiting import PATIENCE, WaitTimeout, eventually

PROGRAM = shutil.which("chromium")
KEY_CODES = {"Tab": 9, "Enter": 13, "Escape": 27}
# Responses and timers wait while `clicking` is pending. Otherwise a refresh could move an element
# after its position was read, and the click would miss it.
HOLD_DURING_CLICKS = """
for (const [owner, name] of [[window, 'fetch'], [Response.prototype, 'text']]) {
    const original = owner[name];
    owner[name] = function(...args) { return original.apply(this, args).finally(() => window.clicking); };
}
for (const name of ['setTimeout', 'setInterval']) {
    const original = window[name];
    window[name] = (run, ms) => original(() => Promise.resolve(window.clicking).then(run), ms);
}
"""


class Chromium:
    def __init__(self, identity: Path | None = None) -> None:
        """`identity` is a PKCS #12 file without a password, which it presents to every server that asks."""
        self._profile = tempfile.TemporaryDirectory(ignore_cleanup_errors=True)
        environment = os.environ | ({"HOME": self._profile.name} if identity else {})
        if identity:
            self._install(identity)
        flags = ["--headless", "--remote-debugging-pipe", f"--user-data-dir={self._profile.name}", "--no-first-run",
                 "--disable-background-networking", "--disable-component-update", "--disable-sync", "--disable-gpu",
                 "--disable-dev-shm-usage", "--no-proxy-server", "--hide-scrollbars",
                 # No request of the browser or of a page may leave this machine.
                 "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"]
        if os.geteuid() == 0:
            flags.append("--no-sandbox")
        self._log = tempfile.TemporaryFile()
        # Chromium reads commands from descriptor 3 and writes responses to descriptor 4.
        self._process = subprocess.Popen(
            ["sh", "-c", 'exec "$@" 3<&0 4>&1 </dev/null >&2', "sh", PROGRAM, *flags], start_new_session=True,
            env=environment, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=self._log)
        self._ids, self._unread = itertools.count(1), b""
        self.events: list[dict] = []

    def _install(self, identity: Path) -> None:
        home = Path(self._profile.name)
        for folder in (".pki/nssdb", "Default"):
            (home / folder).mkdir(parents=True)
        for command in (["certutil", "-N", "--empty-password"], ["pk12util", "-i", identity, "-W", ""]):
            subprocess.run([*command, "-d", f"sql:{home}/.pki/nssdb"], check=True, capture_output=True, timeout=PATIENCE)
        choice = {"auto_select_certificate": {"*,*": {"setting": {"filters": [{}]}}}}
        (home / "Default/Preferences").write_text(json.dumps({"profile": {"content_settings": {"exceptions": choice}}}))

    def close(self) -> None:
        os.killpg(self._process.pid, signal.SIGKILL)
        self._process.communicate()
        self._log.close()
        self._profile.cleanup()

    def _receive(self) -> dict:
        while b"\0" not in self._unread:
            assert select.select([self._process.stdout], [], [], PATIENCE)[0], "Chromium does not answer"
            more = os.read(self._process.stdout.fileno(), 1 << 20)
            assert more, f"Chromium has ended: {os.pread(self._log.fileno(), 1 << 16, 0).decode()}"
            self._unread += more
        message, self._unread = self._unread.split(b"\0", 1)
        return json.loads(message)

    def send(self, method: str, session: dict | None = None, /, **params) -> dict:
        number = next(self._ids)
        self._process.stdin.write(json.dumps({"id": number, "method": method, "params": params, **(session or {})}).encode() + b"\0")
        self._process.stdin.flush()
        while (message := self._receive()).get("id") != number:
            self.events.append(message)
        assert "error" not in message, f"{method}: {message['error']}"
        return message["result"]


class Tab:
    """A tab with its own storage and cache. Clicks and keys are real input, not handler calls."""

    def __init__(self, browser: Chromium) -> None:
        self.browser = browser
        self.context = browser.send("Target.createBrowserContext")
        target = browser.send("Target.createTarget", url="about:blank", **self.context)
        self._session = browser.send("Target.attachToTarget", flatten=True, **target)
        for domain in ("Page", "Runtime", "Log", "Network"):
            self.send(f"{domain}.enable")
        self.send("Emulation.setFocusEmulationEnabled", enabled=True)
        self.send("Page.addScriptToEvaluateOnNewDocument", source=HOLD_DURING_CLICKS)
        self.resize(1200, 800)

    def close(self) -> None:
        self.browser.send("Target.disposeBrowserContext", **self.context)
        self.browser.events.clear()

    def send(self, method: str, **params) -> dict:
        return self.browser.send(method, self._session, **params)

    def events(self, method: str) -> list[dict]:
        """Returns the parameters of every event of this type that the tab has received so far."""
        self.browser.send("Browser.getVersion")
        return [event["params"] for event in self.browser.events
                if event.get("method") == method and event.get("sessionId") == self._session["sessionId"]]

    def resize(self, width: int, height: int) -> None:
        self.send("Emulation.setDeviceMetricsOverride", width=width, height=height, deviceScaleFactor=1, mobile=False)

    def scheme(self, name: str) -> None:
        self.send("Emulation.setEmulatedMedia", features=[{"name": "prefers-color-scheme", "value": name}])

    def go(self, url: str) -> None:
        loads = len(self.events("Page.loadEventFired"))
        # Without a loaderId, only the fragment has changed and nothing is loaded.
        if "loaderId" in self.send("Page.navigate", url=url):
            self.until(lambda: len(self.events("Page.loadEventFired")) > loads, f"{url} to load")

    def js(self, expression: str):
        response = self.send("Runtime.evaluate", expression=expression, returnByValue=True, awaitPromise=True)
        assert "exceptionDetails" not in response, response["exceptionDetails"]
        return response["result"].get("value")

    def until(self, condition, what: str):
        try:
            return eventually(condition, what, interval=0.02)
        except WaitTimeout as timeout:
            timeout.add_note(f"The page says:\n{self.text()[:4000]}")
            raise

    def texts(self, selector: str) -> list[str]:
        return self.js(f"[...document.querySelectorAll({json.dumps(selector)})].map(node => node.textContent)")

    def text(self, selector: str = "body") -> str:
        """Returns the visible text of the matching elements."""
        return self.js(f"[...document.querySelectorAll({json.dumps(selector)})].map(node => node.innerText).join('\\n')")

    def sees(self, words: str, selector: str = "body") -> None:
        self.until(lambda: words in self.text(selector), f"{words!r} in {selector}")

    def loses(self, words: str, selector: str = "body") -> None:
        self.until(lambda: words not in self.text(selector), f"{words!r} to leave {selector}")

    def click(self, label: str, within: str = "body", count: int = 1) -> None:
        point = self.until(lambda: self.js(f"""(() => {{
            const node = [...document.querySelectorAll({json.dumps(within + " :is(a, button, label)")})]
                .find(node => node.textContent.trim() === {json.dumps(label)} && node.checkVisibility());
            node?.scrollIntoView({{block: 'center'}});
            const box = node?.getClientRects()[0];
            if (box) window.clicking = new Promise(resolve => window.endClick = resolve);
            return box && {{x: box.x + box.width / 2, y: box.y + box.height / 2}};
        }})()"""), f"{label!r} in {within}")
        for kind in ("mousePressed", "mouseReleased"):
            self.send("Input.dispatchMouseEvent", type=kind, button="left", clickCount=count, **point)
        self.js("window.endClick?.()")

    def press(self, key: str, **more) -> None:
        text = {"Enter": "\r", "Tab": "", "Escape": ""}.get(key, key)
        fields = {"key": key, "windowsVirtualKeyCode": KEY_CODES.get(key, ord(key[0].upper())), **more}
        self.send("Input.dispatchKeyEvent", type="keyDown", text=text, **fields)
        self.send("Input.dispatchKeyEvent", type="keyUp", **fields)

    def type(self, text: str) -> None:
        """Replaces the content of the focused field with `text`."""
        self.js("document.activeElement.select()")
        self.send("Input.insertText", text=text)

    def focused(self) -> str:
        return self.js("(node => node.id || node.ariaLabel || node.textContent || node.tagName)(document.activeElement)")

    def tab_to(self, label: str) -> None:
        for _ in range(100):
            self.press("Tab")
            if self.focused() == label:
                return
        raise AssertionError(f"the Tab key does not reach {label!r}")

    def screenshot(self) -> bytes:
        return base64.b64decode(self.send("Page.captureScreenshot")["data"])
