"""The browser that the tests of this folder share."""

import pytest
from served import served

from browser import chromium


@pytest.fixture(scope="session")
def window():
    with chromium() as opened:
        yield opened


@pytest.fixture
def browser(window):
    window.look(1_200, 900, "light")
    window.point_at(0, 0)
    window.complaints()
    yield window
    window.open("about:blank")  # or the page would ask for a server that is gone


@pytest.fixture
def manual_page_clock(browser):
    with browser.manual_clock():
        yield


@pytest.fixture
def site():
    with served() as opened:
        yield opened
