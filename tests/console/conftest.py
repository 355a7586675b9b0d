"""A headless Chromium, and a page of the console of the test module's `broker`."""

import pytest
from playwright.sync_api import expect

from harness import toolchain
from harness.console import open_browser
from tests.console.browsing import TIMEOUT_S


@pytest.fixture(scope="module")
def browser():
    expect.set_options(timeout=TIMEOUT_S * 1000)
    try:
        with open_browser() as opened:
            yield opened
    except toolchain.ToolchainMissingError as error:
        toolchain.unavailable(str(error))


@pytest.fixture
def page(browser, broker):
    """Fails the test on script errors, policy violations and requests to other hosts."""
    faults = []
    with browser.new_context(base_url=broker.url) as context:
        context.set_default_timeout(TIMEOUT_S * 1000)
        page = context.new_page()
        page.on("pageerror", lambda error: faults.append(error.message))
        page.on("console", lambda line: "Content Security" in line.text and faults.append(line.text))
        page.on("request", lambda sent: sent.url.startswith("http://127.0.0.1:") or faults.append(sent.url))
        yield page
    assert faults == []
