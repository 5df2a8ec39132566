"""The browser that the tests of this folder share."""

import pytest
import tls_proxy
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
def deployment():
    """A test may parametrize this with "postgres", "redis" or "proxy"."""
    return "memory"


@pytest.fixture
def site(deployment, request, tmp_path):
    """The shop in its `deployment`. Behind the TLS proxy it is on SQLite, and under a path."""
    match deployment:
        case "postgres":
            serving = served(store_url=request.getfixturevalue("postgres_database"))
        case "redis":
            serving = served(store_url=request.getfixturevalue("own_redis").url)
        case "proxy":
            if tls_proxy.MISSING:
                pytest.skip(tls_proxy.MISSING)
            serving = served(store_url=f"sqlite:///{tmp_path}/site.db", is_proxied=True)
        case _:
            serving = served()
    with serving as opened:
        yield opened
