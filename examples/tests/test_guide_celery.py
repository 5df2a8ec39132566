"""What "Coming from Celery" says of `delay` inside an event loop."""

from contextlib import nullcontext
from functools import partial

import pytest

from durable_core.errors import Misconfigured
from durable_flow import eager
from examples.tests.pages import Page


@pytest.mark.parametrize("mode", [nullcontext, eager, partial(eager, run=[])])
async def test_delay_is_refused_inside_an_event_loop_also_in_eager_mode(mode):
    scan = Page("from-celery")["scan"]
    with mode(), pytest.raises(Misconfigured, match="adelay"):
        scan.delay("a.pdf")


async def test_adelay_is_accepted_there():
    scan = Page("from-celery")["scan"]
    with eager(run=[]) as calls:
        await scan.adelay("a.pdf")
    assert len(calls) == 1
