"""Lets the result of a workflow tell an undone saga from an abandoned one."""

from contextlib import suppress

from durable_core._flow import load_at_least, with_saga
from durable_core.contract import Checkpointer, Failed
from durable_core.errors import NotParsed
from durable_flow._history.sagas import ABANDONED, FIRST_DECISION, FIRST_LEFT_OPEN, ending_of_sagas

_SIGNS = (FIRST_DECISION, FIRST_LEFT_OPEN, ABANDONED)


async def with_saga_ending(checkpointer: Checkpointer, workflow: str, failed: Failed) -> Failed:
    """Sets `Failed.saga`. For a workflow without such a saga, this reads three keys."""
    with suppress(NotParsed):  # a client may lack the codec
        excerpt = await load_at_least(checkpointer, workflow, _SIGNS)
        if any(sign in excerpt for sign in _SIGNS):
            ending = ending_of_sagas(await checkpointer.load(workflow))
            return failed if ending is None else with_saga(failed, ending)
    return failed
