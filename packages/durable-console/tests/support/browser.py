"""A headless Chromium, driven over the WebDriver protocol that its driver speaks."""

from __future__ import annotations

import base64
import json
import os
import shutil
import subprocess
import tempfile
import time
from collections.abc import Callable, Generator, Mapping
from contextlib import contextmanager
from http.client import HTTPConnection
from pathlib import Path
from typing import cast

CHROMIUM = shutil.which("chromium")
DRIVER = shutil.which("chromedriver")
MISSING = (
    ""
    if CHROMIUM and DRIVER
    else "no chromium and chromedriver: apt-get install chromium chromium-driver"
)

# the key under which the protocol names an element
_ELEMENT = "element-6066-11e4-a52e-4f735466cecf"
# After a slow answer, a page of the console waits ten times as long before it asks again.
_PATIENCE = 180.0
_FLAGS = (
    "--headless",
    "--disable-gpu",
    "--disable-quic",
    "--no-first-run",
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-sync",
    # Each page would cost more for the browser's own toolbar, and for a process of its own.
    "--kiosk",
    "--disable-extensions",
    "--disable-site-isolation-trials",
    "--disable-features=WebUIOmniboxPopup,WebUIOmniboxAimPopup,SpareRendererForSitePerProcess,"
    "BackForwardCache,RenderDocument,ProactivelySwapBrowsingInstance",
)
_MANUAL_CLOCK = """
window.manualTime = 0;
performance.now = () => manualTime;
Object.defineProperty(Event.prototype, "timeStamp", {get: () => manualTime});
window.setTimeout = () => 0;
"""


class Browser:
    """One window. Times out with what was there instead of what was waited for.

    An error of a page's script fails the next call that opens, waits, or reads the complaints.
    """

    def __init__(self, port: int, profile: str) -> None:
        self._port = port
        self._complaints: list[str] = []
        flags = [
            *_FLAGS,
            f"--user-data-dir={profile}",
            *(["--no-sandbox"] if os.geteuid() == 0 else []),
        ]
        options = {
            "goog:chromeOptions": {"binary": CHROMIUM, "args": flags},
            "acceptInsecureCerts": True,  # that of `tls_proxy`
            "goog:loggingPrefs": {"browser": "ALL"},
        }
        begun = self._send("POST", "/session", {"capabilities": {"alwaysMatch": options}})
        self._session = f"/session/{cast('dict[str, str]', begun)['sessionId']}"

    def open(self, url: str) -> None:
        """Goes to a page, and returns when it is there."""
        self._do("/url", url=url)
        self._read_log()

    def load_by(self, press: Callable[[], object]) -> None:
        """Presses something, and returns when the page that this leads to is shown."""
        self.run("window.isOld = true")
        press()
        is_new = "return !window.isOld && document.readyState == 'complete'"
        self.wait(lambda: self.run(is_new), lambda: "the next page")
        self.run("return new Promise((shown) => requestAnimationFrame(shown))")

    @contextmanager
    def manual_clock(self) -> Generator[None]:
        """In the pages that open meanwhile no timer fires, and only `advance` lets time pass."""
        added = self._tell("Page.addScriptToEvaluateOnNewDocument", {"source": _MANUAL_CLOCK})
        try:
            yield
        finally:
            self._tell("Page.removeScriptToEvaluateOnNewDocument", cast("dict[str, str]", added))

    def advance(self, milliseconds: int) -> None:
        """Moves the manual clock of the open page."""
        self.run("manualTime += arguments[0]", milliseconds)

    def run(self, script: str, *arguments: object) -> object:
        """Runs JavaScript in the page, and returns what it returns."""
        return self._do("/execute/sync", script=script, args=arguments)

    def text(self, selector: str) -> str:
        """Returns the text of the first element, with single spaces; empty where there is none."""
        return str(
            self.run(
                "return (document.querySelector(arguments[0])?.innerText ?? '').replace(/\\s+/g, "
                "' ').trim()",
                selector,
            )
        )

    def wait_for(self, selector: str, text: str) -> None:
        """Waits until the element has a text in it."""
        self.wait(
            lambda: text in self.text(selector),
            lambda: f"{text!r} in {selector}, which says {self.text(selector)!r}",
        )

    def wait(self, is_there: Callable[[], object], what: Callable[[], str]) -> None:
        """Waits until something is true."""
        until = time.monotonic() + _PATIENCE
        while not is_there():
            assert time.monotonic() < until, f"waited for {what()}"
            self._read_log()
            time.sleep(0.05)

    def click(self, selector: str) -> None:
        """Clicks the first element, with a mouse that comes from a corner and returns there."""
        self.point_at(0, 0)
        self._do(f"/element/{self._element(selector)}/click")
        self.point_at(0, 0)

    def confirm(self) -> str:
        """Presses the button of a confirmation as soon as it is there. Returns what it has said."""
        self.wait_for("#confirmation", "change nothing")
        self.run("return new Promise((shown) => requestAnimationFrame(shown))")
        shown = self.text("main")
        self.load_by(lambda: self.click("#confirmation button"))
        return shown

    def point_at(self, x: float, y: float) -> None:
        """Moves the mouse to a place in the window."""
        self._tell("Input.dispatchMouseEvent", {"type": "mouseMoved", "x": x, "y": y})

    def click_at(self, x: float, y: float, *, count: int = 1) -> None:
        """Clicks a place. `count` is 2 if the system takes it for the end of a double click."""
        click = {"x": x, "y": y, "button": "left", "clickCount": count}
        for kind in ("mousePressed", "mouseReleased"):
            self._tell("Input.dispatchMouseEvent", {"type": kind, **click})

    def enter(self, *, is_held: bool = False) -> None:
        """Presses Enter, or repeats it as a keyboard does while it is held."""
        key = {"key": "Enter", "windowsVirtualKeyCode": 13}
        down = {"type": "keyDown", "text": "\r", "autoRepeat": is_held}
        self._tell("Input.dispatchKeyEvent", {**down, **key})
        self._tell("Input.dispatchKeyEvent", {"type": "keyUp", **key})

    def type(self, selector: str, text: str) -> None:
        """Types into a field; `\\ue007` is Enter."""
        self._do(f"/element/{self._element(selector)}/value", text=text)

    def press(self, key: str) -> None:
        """Presses a key, whatever has the focus."""
        actions = [{"type": "keyDown", "value": key}, {"type": "keyUp", "value": key}]
        self._do("/actions", actions=[{"type": "key", "id": "keyboard", "actions": actions}])

    def look(self, width: int, height: int, scheme: str) -> None:
        """Sets the size of the window and the colours that the person prefers."""
        metrics = {"width": width, "height": height, "deviceScaleFactor": 1, "mobile": width < 500}
        self._tell("Emulation.setDeviceMetricsOverride", metrics)
        self._tell("Emulation.setScrollbarsHidden", {"hidden": True})
        self._tell(
            "Emulation.setEmulatedMedia",
            {"features": [{"name": "prefers-color-scheme", "value": scheme}]},
        )

    def picture(self, path: Path, *, whole: bool = True) -> None:
        """Takes a picture of the page."""
        taken = self._tell(
            "Page.captureScreenshot", {"captureBeyondViewport": whole, "format": "png"}
        )
        path.write_bytes(base64.b64decode(cast("dict[str, str]", taken)["data"]))

    def forget_cookies(self) -> None:
        """Ends every session of a site."""
        self._tell("Network.clearBrowserCookies", {})

    def complaints(self) -> list[str]:
        """Returns what the page wrote to the console since the last call: errors, and what the
        policy refused.
        """
        self._read_log()
        found, self._complaints = self._complaints, []
        return found

    def close(self) -> None:
        """Ends the browser."""
        self._send("DELETE", self._session)

    def _read_log(self) -> None:
        entries = cast("list[dict[str, str]]", self._do("/se/log", type="browser"))
        self._complaints += [entry["message"] for entry in entries]
        errors = [entry["message"] for entry in entries if entry.get("source") == "javascript"]
        assert not errors, f"the page's script has failed: {errors}"

    def _element(self, selector: str) -> str:
        found = self._do("/element", using="css selector", value=selector)
        return cast("dict[str, str]", found)[_ELEMENT]

    def _tell(self, command: str, parameters: Mapping[str, object]) -> object:
        return self._do("/goog/cdp/execute", cmd=command, params=parameters)

    def _do(self, path: str, **parameters: object) -> object:
        return self._send("POST", self._session + path, parameters)

    def _send(
        self, method: str, path: str, parameters: Mapping[str, object] | None = None
    ) -> object:
        connection = HTTPConnection("127.0.0.1", self._port, timeout=60)
        try:
            connection.request(method, path, None if parameters is None else json.dumps(parameters))
            answer = cast("dict[str, object]", json.load(connection.getresponse()))["value"]
        finally:
            connection.close()
        match answer:
            case {"error": str(error), "message": str(message)}:
                raise AssertionError(f"{path}: {error}: {message.splitlines()[0]}")
            case _:
                return answer


@contextmanager
def chromium() -> Generator[Browser]:
    """A browser with a new profile, and its end."""
    assert DRIVER is not None, MISSING
    with tempfile.TemporaryDirectory(prefix="chromium-", ignore_cleanup_errors=True) as profile:
        with subprocess.Popen([DRIVER, "--port=0"], stdout=subprocess.PIPE, text=True) as driver:
            assert driver.stdout is not None
            try:
                line = next(line for line in driver.stdout if "successfully on port" in line)
                browser = Browser(int(line.rpartition("port ")[2].rstrip(".\n")), profile)
                try:
                    yield browser
                    browser.complaints()
                finally:
                    browser.close()
            finally:
                driver.terminate()
