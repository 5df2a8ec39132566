"""The wrong versions of `run.send` and of the search for circles, for `test_flow_mutants.py`."""

import asyncio
from unittest.mock import patch

from replacing import Mutants

MUTANTS = Mutants()
breaks = MUTANTS.breaks

CALL = "durable_flow.entities._from_workflows:EntityCall"
POSTING = "durable_flow.entities._from_workflows:Posting"
QUESTION = "durable_flow.entities._questions:OpenQuestion"


@breaks("RUN-ENTITY-RUN-SEND", f"{POSTING}._has_request", "another message is dropped")
async def _(*_):
    return False


@breaks("RUN-ENTITY-RUN-SEND", f"{CALL}.make", "a cancellation parts the call from its undo")
async def _(real, call):
    with patch.object(asyncio, "shield", lambda task: task):
        await real(call)


@breaks("RUN-ENTITY-CIRCLE", f"{QUESTION}._warn_if_awaited", "a later question is not logged")
async def _(*_):
    pass


@breaks("RUN-ENTITY-CIRCLE", "durable_flow._history.circles:_awaited", "no wait is followed")
def _(*_):
    return []
