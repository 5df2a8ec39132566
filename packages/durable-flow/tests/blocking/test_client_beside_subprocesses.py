"""RUN-CLIENT-FORK under uvloop, which calls Python's fork hooks for each subprocess."""

import asyncio
import os

import pytest

from durable_flow import BlockingClient

uvloop = pytest.importorskip("uvloop", reason="uvloop does not run on Windows")

pytestmark = pytest.mark.filterwarnings("ignore:.*fork.*:DeprecationWarning")


async def current_store(store):
    return store


async def run_true(**options):
    process = await asyncio.create_subprocess_exec("true", **options)
    assert await process.wait() == 0


@pytest.mark.parametrize(("preexec_fn", "stays_open"), [(None, True), (os.getpid, False)])
def test_only_a_subprocess_with_preexec_fn_closes_the_store(tmp_path, preexec_fn, stays_open):
    """Closing it would keep the event loop waiting for the writes in flight."""
    with BlockingClient(tmp_path / "shop.db") as client:
        before = client.call(current_store)
        uvloop.run(run_true(preexec_fn=preexec_fn))
        assert (client.call(current_store) is before) is stays_open
