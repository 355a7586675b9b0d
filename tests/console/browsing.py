"""Steps and checks for the tests that drive the console in a browser."""

import os

from harness.console import axe_source

TIMEOUT_S = 90
MARKUP = "\"'></textarea></title><b injected>&amp;{{7*7}}</b><script>alert(1)</script>/../?#%é"


def audit(page, name):
    """Assert that no injected markup is live, the page fits the window, and axe-core passes both themes."""
    toggle_updates = "document.getElementById('pause')?.click()"
    page.wait_for_load_state()
    page.evaluate(toggle_updates)
    assert page.locator("[injected], body script").count() == 0
    assert page.evaluate("document.documentElement.scrollWidth <= innerWidth")
    page.evaluate(axe_source())
    for scheme, options in (("dark", {"runOnly": ["color-contrast"]}), ("light", {})):
        page.emulate_media(color_scheme=scheme)
        options |= {"resultTypes": ["violations"], "preload": False}
        found = page.evaluate("async options => (await axe.run(options)).violations", options)
        assert [(one["id"], one["nodes"][0]["html"]) for one in found] == []
    page.evaluate(toggle_updates)
    if folder := os.environ.get("BARNABAS_SCREENSHOTS"):
        page.screenshot(path=f"{folder}/{name}.png", full_page=True)


def card(page, title):
    return page.get_by_role("region", name=title, exact=True)


def column(page, title, number):
    return card(page, title).locator(f"td:nth-child({number})")


def follow(page, role, name):
    with page.expect_navigation():
        page.get_by_role(role, name=name, exact=True).last.click()


def submit(page, button, **fields):
    for name, value in fields.items():
        field = page.locator(f"[name={name}]:not([type=hidden])")
        is_select = field.evaluate("field => field.tagName") == "SELECT"
        (field.select_option if is_select else field.fill)(value)
    follow(page, "button", button)


def client(kind, broker, **config):
    return kind({"bootstrap.servers": broker.bootstrap} | {k.replace("_", "."): v for k, v in config.items()})
