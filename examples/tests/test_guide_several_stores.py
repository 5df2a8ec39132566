"""One store for each group of tenants, as `docs/how-to/growing.md` shows it."""

from contextlib import ExitStack

import pytest

from durable_conformance import servers
from durable_conformance.servers.fixtures import or_say_so
from durable_flow import Finished, Worker
from examples.tests.pages import Page


@pytest.fixture(params=["sqlite", pytest.param("postgres", marks=pytest.mark.slow)])
def page(request, tmp_path):
    page = Page("growing")
    with ExitStack() as exits:
        for group in page["URLS"]:
            if request.param == "sqlite":
                page["URLS"][group] = f"sqlite:///{tmp_path / group}.db"
            else:
                page["URLS"][group] = exits.enter_context(or_say_so(servers.postgres())).url
        yield page


async def test_a_tenant_stays_in_its_store_through_a_restart_and_repeated_calls(page):
    invoice = page["invoice"]
    async with page["open_stores"]() as stores:
        for tenant in "acme", "globex":
            await page["bill"](stores, tenant, 1, 100)
        await Worker(stores["a"]).settle([invoice])  # the workers of the other group are down

    async with page["open_stores"]() as stores:
        for tenant, cents in 2 * [("acme", 100), ("globex", 99)]:
            await page["bill"](stores, tenant, 1, 100)
            await page["on_payment"](stores, tenant, 1, cents)
        for group, key, is_paid in ("a", "acme-1", True), ("b", "globex-1", False):
            store = stores[group]
            await Worker(store).settle([invoice])
            assert [one.workflow for one in await store.workflows()] == [invoice.id(key)]
            assert await invoice.result(store, key) == Finished(is_paid)
