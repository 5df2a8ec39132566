"""Looking at the event loop's callbacks keeps none of them alive."""

import asyncio
from contextvars import Context, ContextVar
from types import SimpleNamespace
from weakref import ref

from durable_core._engine.quiet import Quiet


async def test_the_context_of_a_callback_is_freed_once_it_has_run() -> None:
    """RUN-SUSPEND-SHARED: an event in it would count as shared, and keep the pass waiting."""
    quiet = Quiet(SimpleNamespace(mark=object(), body=None), stream=object())
    context, event = Context(), asyncio.Event()
    context.run(ContextVar("event").set, event)
    asyncio.get_running_loop().call_soon(int, context=context)
    remaining = ref(event)
    del context, event

    assert quiet.now()
    await asyncio.sleep(0)

    assert remaining() is None
