"""Runs a request with `steps=False` inside the key's workflow, without writing to the store."""

from durable_core import keys
from durable_core.contract import Failed
from durable_flow.entities._declaration import Declaration
from durable_flow.entities._records.forms import Ending
from durable_flow.entities._records.roles import ENDING
from durable_flow.entities._request.draft import Draft
from durable_flow.entities._request.handling import Handling
from durable_flow.logs._repeats import inline_request
from durable_flow.runtime._interface.steps import scope_of_turn
from durable_flow.runtime.events import log
from durable_flow.runtime.history import read_outcome


async def run_inline(declaration: Declaration, draft: Draft, may_log_messages: bool) -> bool:
    """Runs a request in memory, and adds its result to `draft`.

    Returns false if the request has to run as a workflow instead.
    """
    token = inline_request.set(draft.workflow)
    try:
        with scope_of_turn(draft.workflow):
            handling = Handling(draft, declaration, may_log_messages=may_log_messages)
            outcome, draft.report, _ = await handling.handle()
    except KeyboardInterrupt:
        raise
    # Nothing was awaited, so even a `CancelledError` comes from the entity's function.
    except BaseException as error:
        kind = type(error).__name__
        log.info("%s: has raised %s, and runs again as a workflow", draft.workflow, kind)
        return False
    finally:
        inline_request.reset(token)
    draft.history[ENDING] = Ending(outcome=outcome, report=draft.report)
    draft.history[keys.OUTCOME] = outcome
    # The engine refuses a reply that looks like a stored failure.
    return not isinstance(read_outcome(outcome), Failed)
