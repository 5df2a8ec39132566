"""`Registration`: how a feature tells the worker which turns it takes part in."""

from collections.abc import Awaitable, Callable, Coroutine
from dataclasses import dataclass
from datetime import timedelta
from typing import Never

from durable_core.contract import Durable
from durable_flow.runtime.worker._endings.decisions import Decision
from durable_flow.runtime.worker._features.feature import Feature
from durable_flow.runtime.worker._features.view import TurnNotes, TurnView
from durable_flow.runtime.worker._settings import WorkerSettings, WorkflowFunction

type FindFunction = Callable[[str], object]
"""Returns the worker's function for an id, or `None`."""

type Route = Callable[[Durable[Never], str, FindFunction], WorkflowFunction[Never] | None]
"""Returns a feature's own function for an id, or `None` if this worker cannot run it."""

type Chore = Coroutine[object, object, None]

type Backoff = Callable[[WorkerSettings, int, BaseException | None, str], timedelta | None]
"""Returns a retry delay, given the failures in a row, the last error and the workflow's id."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Registration:
    """What one feature adds to a worker. `durable_flow._registered` lists them all.

    The worker asks in the order of the attributes, and skips those that are `None`. It asks for
    every workflow, so a function has to return quickly for one that is not the feature's.

    Attributes:
        route_by_prefix: Finds the function for each id that begins with the text.
        route_by_suffix: Finds the function for each name that ends with the text, unless the worker
            has a function of that name.
        decide_without_load: May end a turn before the records are loaded.
        pick_by_notes: Picks a `Feature` as soon as the records are read. It may replace the pass.
        pick_by_name: Picks a `Feature` once no other has replaced the pass. Until then, the
            workflow may only share its name with one of this feature's.
        chore: Returns work that should not wait for the end of a running step.
        backoff: Returns a delay in place of the worker's retry policy.
        pick_at_end: Picks a `Feature` by how the turn ends, such as "completed". It is picked anew
            for each decision, so it must keep no state, and it acts before those picked earlier.
    """

    route_by_prefix: tuple[str, Route] | None = None
    route_by_suffix: tuple[str, Route] | None = None
    decide_without_load: Callable[[TurnView], Awaitable[Decision | None]] | None = None
    pick_by_notes: Callable[[TurnView, TurnNotes], Feature | None] | None = None
    pick_by_name: Callable[[TurnView, TurnNotes], Feature | None] | None = None
    chore: Callable[[TurnView], Chore | None] | None = None
    backoff: Backoff | None = None
    pick_at_end: Callable[[TurnView, str], Feature | None] | None = None
