"""For tests of the dashboard. DASHBOARD_PICTURES=DIRECTORY saves screenshots."""

import csv
import json
import os
import re
import urllib.parse
import urllib.request
from typing import Any

from kazoo.security import make_digest_acl
from selenium.webdriver.common.keys import Keys

from framework.browser import Browser
from framework.process import TIMEOUT, eventually
from framework.zookeeper import connect

PRIVATE = [make_digest_acl("team", "password", all=True)]


class Registry:
    def __init__(self, address):
        self.client = connect(address, auth_data=[("digest", "team:password")])

    def url(self, interface, category, url, root="/dubbo"):
        return self.client.create(f"{root}/{interface}/{category}/{urllib.parse.quote_plus(url)}", ephemeral=True, makepath=True)

    def provide(self, application, host, interface, more="", root="/dubbo", port=20880):
        return self.url(
            interface, "providers", f"dubbo://{host}:{port}/{interface}?application={application}&version=1.0.0{more}", root
        )

    def consume(self, application, host, interface, version="1.0.0"):
        return self.url(interface, "consumers", f"consumer://{host}/{interface}?application={application}&version={version}")

    def instance(self, name, host, root="/services", **fields):
        data = json.dumps({"address": host, "port": 8080, **fields}).encode()
        return self.client.create(f"{root}/{name}/{host}:{fields.get('port', 8080)}", data, ephemeral=True, makepath=True)

    def dubbo_instance(self, name, host, root="/services"):
        return self.instance(name, host, root, port=20880, payload={"metadata": {"dubbo.metadata.revision": "1f"}})


class Dashboard:
    def __init__(self, zoobridge, processes, *arguments):
        processes.start("dashboard", zoobridge, "dashboard", "--port", 0, *arguments)
        self.url = processes.wait("dashboard", "it has a page", lambda: re.search(r"is at (\S+)\n", processes.log("dashboard")))[1]

    def get(self, path, **query):
        with urllib.request.urlopen(f"{self.url}{path}.json?{urllib.parse.urlencode(query)}", timeout=TIMEOUT) as response:
            return json.load(response)

    def name(self, name):
        return self.get("details", kind="name", name=name)

    def application(self, name: str, **fields: str) -> Any:
        return self.get("details", kind="application", name=name, **fields)

    def has_providers(self, name, field, expected):
        eventually(
            f"{name} has {expected}", lambda: {one["address"]: one[field] for one in self.name(name)["providers"]} == expected
        )

    def has_problems(self, expected):
        def matches():
            overview = self.get("overview")
            return (
                overview["status"]["state"] == "current"
                and {one["name"]: one["reason"] for one in overview["problems"]} == expected
            )

        eventually(f"the problems are {expected}", matches)


class Page(Browser):
    def shows(self, selector, *texts):
        def shown():
            return " ".join(self.text(selector).split())

        try:
            eventually(f"{selector} shows {texts}", lambda: all(text in shown() for text in texts))
        except AssertionError as error:
            error.add_note(f"The page shows: {self.text('body')}")
            raise

    def click(self, selector, text):
        script = """const found = [...document.querySelectorAll(arguments[0])].find((one) => one.textContent.startsWith(arguments[1]));
            found?.click(); return Boolean(found)"""
        eventually(f"{selector} has {text}", lambda: self.driver.execute_script(script, selector, text))

    def open_match(self, text, title):
        self.driver.execute_script("document.activeElement.blur()")
        self.press("/", text, Keys.ENTER)
        eventually(f"{text} opens {title}", lambda: self.text("h1") == title)

    def shows_at_once(self, selector, *texts):
        """On a laptop, without scrolling."""
        self.resize(1366, 768)
        self.shows(selector, *texts)
        bottom = "return document.querySelector(arguments[0]).getBoundingClientRect().bottom + scrollY"
        assert self.driver.execute_script(bottom, selector) <= 768, f"{selector} is not on the first screen"

    def paste(self, text, title):
        self.driver.find_element("id", "find").click()
        self.driver.execute_cdp_cmd("Input.insertText", {"text": text})
        self.press(Keys.ENTER)
        eventually(f"{text} opens {title}", lambda: self.text("h1") == title)

    def fill(self, name: str, text: str) -> None:
        field = self.driver.find_element("name", name)
        field.send_keys(Keys.CONTROL, "a")
        field.send_keys(text)

    def copy(self, listing: str) -> str:
        """Presses the button of a listing with the keyboard, and returns what the clipboard has then."""
        button = f"[data-copy={listing}]"
        eventually("it can be copied", lambda: self.text(f"{button}:enabled"))
        self.driver.find_element("css selector", button).send_keys(Keys.ENTER)
        self.shows(button, "Copied")
        self.driver.execute_cdp_cmd("Browser.grantPermissions", {"permissions": ["clipboardReadWrite"]})
        return self.driver.execute_async_script("navigator.clipboard.readText().then(arguments[0])")

    def download(self, file):
        """The rows of the page's CSV, which has the name of this file."""
        self.driver.execute_cdp_cmd("Browser.setDownloadBehavior", {"behavior": "allow", "downloadPath": str(file.parent)})
        self.click("#csv", "")
        lines = eventually("the table is saved", lambda: file.exists() and file.read_text("utf-8-sig").splitlines())
        file.unlink()
        return list(csv.DictReader(lines))

    def check_both_languages(self, name):
        for button, state, suffix in [("中文", "实时", "-zh"), ("English", "Live", "")]:
            self.click("#language", button)
            self.shows("#news", state)
            self.check_layout(name + suffix)

    def check_layout(self, name):
        overflows = "return [...document.querySelectorAll('html, .card')].filter((one) => one.scrollWidth > one.clientWidth).length"
        for width in (390, 1200):
            self.resize(width, 400)
            assert not self.driver.execute_script(overflows), f"{name} is wider than {width}"
            if directory := os.environ.get("DASHBOARD_PICTURES"):
                self.resize(width, self.driver.execute_script("return Math.min(document.documentElement.scrollHeight, 2000)"), 1.5)
                for scheme in ("dark", "light"):
                    self.prefer(scheme)
                    self.driver.save_screenshot(f"{directory}/{name}-{width}-{scheme}.png")


def add_pod(api, name, address, namespace="default", **metadata):
    """A ready pod in the stand-in API."""
    path = f"api/v1/namespaces/{namespace}/pods/{name}"
    api.apply(path, "v1", "Pod", {"name": name, **metadata}, spec={"containers": [{"name": "main"}]})
    status = {"podIPs": [{"ip": address}], "conditions": [{"type": "Ready", "status": "True"}]}
    api.apply(f"{path}/status", "v1", "Pod", {"name": name}, status=status)
