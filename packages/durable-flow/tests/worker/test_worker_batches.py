"""A supervised worker follows the passes of its processes, and a filed request has had none."""

import sys

import pytest
from supervised import supervised

from durable_flow import BlockingClient

pytestmark = pytest.mark.slow

SHOP = """
from durable_flow import CurrentRequest, entity

@entity(steps=False)
def basket(request: CurrentRequest, item: str, items: list[str]) -> None:
    items.append(item)
"""


def test_a_worker_that_takes_over_for_its_processes_runs_batches(tmp_path):
    url, names = f"sqlite:///{tmp_path}/shop.db", {"__name__": __name__}
    exec(SHOP, names)
    (tmp_path / "shop.py").write_text(SHOP)
    flags = ["--burst", "--processes", "2", "--takeover-after", "3"]
    with BlockingClient(url) as client:
        for item in "bread", "tea":
            client.send(names["basket"], 1, item, once=item)
        line = [sys.executable, "-m", "durable_flow.worker", "shop", *flags]
        with supervised(tmp_path, line, DURABLE_URL=url) as command:
            assert command.wait() == 0
        assert client.state(names["basket"], 1) == ["bread", "tea"]
    assert "Traceback" not in command.log
