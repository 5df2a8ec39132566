"""The worker commands find entities, and say which of their queues need another worker."""

import sys

import pytest
from django_project import Project
from supervised import supervised

from durable_flow import BlockingClient

pytestmark = pytest.mark.slow

SHOP = """
from durable_flow import current_request, entity

@entity
async def basket(run, item: str, items: list[str]) -> None:
    items.append(item)
    if item == "tea":
        current_request(run).then(basket, 1, "milk")

@entity(queue="bank")
def account(run, cents: int, payments: list[int]) -> None:
    payments.append(cents)
"""


@pytest.fixture
def shop():
    names = {"__name__": __name__}
    exec(SHOP, names)
    return names["basket"], names["account"]


@pytest.fixture
def url(tmp_path):
    return f"sqlite:///{tmp_path}/shop.db"


def test_a_burst_works_off_the_entities_of_its_queues(tmp_path, url, shop):
    def burst(*flags):
        line = [sys.executable, "-m", "durable_flow.worker", "shop", "--burst", *flags]
        with supervised(tmp_path, line, DURABLE_URL=url) as command:
            assert command.wait() == 0
        return command.log

    basket, account = shop
    (tmp_path / "shop.py").write_text(SHOP)
    with BlockingClient(url) as client:
        for item in "bread", "tea":
            client.send(basket, 1, item, once=item)
        client.send(account, 1, 5, once=1)
        log = burst()
        assert "these entities need a worker with --queue bank: account" in log
        assert "write --queues default,bank" in log
        assert client.state(basket, 1) == ["bread", "tea", "milk"]
        assert client.state(account, 1) == []
        assert "need a worker" not in burst("--queues", "default,bank")
        assert client.state(account, 1) == [5]


@pytest.mark.parametrize("module", ["workflows", "tasks"])
def test_django_discovers_entities(tmp_path, url, shop, module):
    project = Project(tmp_path, url)
    project.write({f"shop/{module}.py": SHOP})
    with BlockingClient(url) as client:
        client.send(shop[0], 1, "tea", once=1)
        project.manage("durable_worker", "--burst")
        assert client.state(shop[0], 1) == ["tea", "milk"]
    assert "these entities need a worker with --queue bank: account" in project.log
