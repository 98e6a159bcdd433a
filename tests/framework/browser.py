"""Headless Chromium."""

import json
import os
import shutil
import urllib.parse

from selenium import webdriver

from framework.process import cleanup
from framework.programs import need

ARGUMENTS = [
    "--headless=new",
    "--window-size=1100,950",
    "--no-first-run",
    *(f"--disable-{feature}" for feature in ("background-networking", "component-update", "dev-shm-usage", "gpu", "quic", "sync")),
    # A foreign host name that resolves to this machine, as in DNS rebinding. No other name resolves.
    "--host-resolver-rules=MAP foreign.example 127.0.0.1, MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
]


class Browser:
    def __init__(self) -> None:
        need("chromium")
        need("chromedriver", "chromium-driver")
        options = webdriver.ChromeOptions()
        for argument in ARGUMENTS + (["--no-sandbox"] if os.geteuid() == 0 else []):
            options.add_argument(argument)
        options.set_capability("goog:loggingPrefs", {"performance": "ALL", "browser": "ALL"})
        self.driver = webdriver.Chrome(options, webdriver.ChromeService(shutil.which("chromedriver")))
        cleanup.callback(self.driver.quit)

    def text(self, selector: str = "body") -> str:
        return self.driver.execute_script("return document.querySelector(arguments[0])?.innerText ?? ''", selector)

    def press(self, *keys: str) -> None:
        webdriver.ActionChains(self.driver).send_keys(*keys).perform()

    def resize(self, width: int, height: int, scale: float = 1) -> None:
        screen = {"width": width, "height": height, "deviceScaleFactor": scale, "mobile": False}
        self.driver.execute_cdp_cmd("Emulation.setDeviceMetricsOverride", screen)

    def prefer(self, scheme: str) -> None:
        self.driver.execute_cdp_cmd("Emulation.setEmulatedMedia", {"features": [{"name": "prefers-color-scheme", "value": scheme}]})

    def check_isolation(self, url: str) -> None:
        """The page has made only local requests, has logged no error, and is not served under a foreign host name."""
        events = [json.loads(entry["message"])["message"] for entry in self.driver.get_log("performance")]
        requests = [event["params"]["request"]["url"] for event in events if event["method"] == "Network.requestWillBeSent"]
        places = {urllib.parse.urlsplit(request).hostname for request in requests if not request.startswith(("data:", "blob:"))}
        assert places == {"127.0.0.1"}, places
        assert not (logged := self.driver.get_log("browser")), logged
        self.driver.get(url.replace("127.0.0.1", "foreign.example"))
        assert "open this page at an address" in self.text(), self.text()
