"""Refuses the calls of `then` that may repeat a step which a deploy has removed.

[RUN-ENTITY-MOVED] A request with calls of `then` fails instead of making them, if an earlier pass
    has begun a step or a child that the present code does not call. With `steps=False`, a worker
    that was lost while code with steps had the request counts as such a step. The code with the
    steps can still end the request.
[RUN-ENTITY-MOVED-HARMLESS] A request goes on if each such step has returned a value, as a lookup
    does, and all its calls are messages to entities with `steps=False`. A step that has handled the
    failure of another call does not count once that call is retried.
"""

from collections.abc import Collection, Sequence
from functools import partial

from durable_core import keys
from durable_core.engines.records import command_line, count_numbered
from durable_core.errors import Misconfigured
from durable_flow.entities._declaration import Declaration
from durable_flow.entities._records.forms import HAS_STEPS, WHOLE_REQUEST, has_code_with_steps
from durable_flow.entities._records.roles import CALLED
from durable_flow.runtime._interface.histories import Inspection
from durable_flow.runtime._interface.passes import list_names
from durable_flow.runtime.history import History
from durable_flow.runtime.hooks.note import Notes

_OF_LIBRARY = "durable:"  # the prefix of the names of the calls that a saga makes itself


class MovedSteps:
    """Finds the steps that earlier passes of a request began, and that this code does not call."""

    def __init__(self, records: Notes, earlier: History, *, lapses: int, has_steps: bool) -> None:
        self._records = records
        self._earlier = earlier
        self._lapses = lapses
        self._has_steps = has_steps

    async def note_form(self) -> None:
        """Records the entity's `steps=` if it has changed since the request last started or ran."""
        records = self._records
        if has_code_with_steps(records) != self._has_steps:
            notes = count_numbered(records, HAS_STEPS)
            await records.note(f"{HAS_STEPS}{notes + 1}", self._has_steps)

    async def check(self, targets: Sequence[object], called: Collection[str]) -> None:
        """Raises `Misconfigured` unless the pass may make its calls of `then` to `targets`."""
        workflow = self._records.workflow
        steps = await self._left_out(called)
        are_lookups = all(map(self._has_value, steps))
        if steps and not (are_lookups and all(map(_is_entity_without_steps, targets))):
            raise Misconfigured(
                f"{workflow!r} has begun {list_names(steps)}, which this code leaves out, so "
                "then() could repeat that work: deploy the code with those steps again, and retry "
                "this request. If no call of then() replaces them, it is enough to call steps of "
                "those names that do nothing"
            )
        if not self._has_steps and self._was_lost_with_steps():
            skip = command_line("cancel", workflow, options=["--give-up", WHOLE_REQUEST])
            raise Misconfigured(
                f"{workflow!r} has lost its worker while it may have run a step, so then() could "
                "repeat that work: deploy the entity with its steps again, and retry this request. "
                f"If it never had steps, skip it with `{skip}`, and send it with a new once="
            )

    async def _left_out(self, called: Collection[str]) -> list[str]:
        """Returns the calls of earlier passes that this one has not made."""
        records = self._records
        begun = _begun_except(records, called)
        if not any(name in records for name in begun):
            return begun
        # Only `history` tells a step's result from a signal that no call has waited for: a signal
        # has no fencing token.
        read = partial(records.checkpointer.history, records.workflow)
        history = await records.claim.insist(None, read)
        answers = {name for name in begun if name in history and history[name].token is None}
        return _begun_except({key: records[key] for key in records if key not in answers}, called)

    def _has_value(self, step: str) -> bool:
        return self._records.get(step) is not None

    def _was_lost_with_steps(self) -> bool:
        """Returns whether a worker was lost while it ran this request with code that has steps.

        A pass records the loss of the pass before it, and only then its own `steps=`.
        """
        earlier = self._earlier
        losses = Inspection(earlier).noted_losses
        # as the request was started
        has_steps = has_code_with_steps({keys.INPUT: earlier[keys.INPUT]})
        for key in earlier:
            if key.startswith(HAS_STEPS):
                has_steps = bool(earlier[key])
            elif has_steps and losses.get(key):
                return True
        return has_steps and Inspection(earlier).unnoted_losses(self._lapses) > 0


def _begun_except(request: History, called: Collection[str]) -> list[str]:
    """Returns the steps and children in a history, other than `called` and their handlers.

        except ConnectionError:
            await run.step("alert", alert)
            raise

    The same code does not get to "alert" again if the retry succeeds. Any other failure that is
    retried has had no handler, so a step that is recorded after it is of a parallel branch.
    Test: `test_the_handler_of_a_failure_does_not_count_after_a_retry`.
    """
    begun: list[str] = []
    # For each call whose exception was caught: the length of `begun` at that point.
    begun_before: dict[str, int] = {}
    reader = Inspection(request)
    for key in request:
        names = [key.removeprefix(CALLED)] if key.startswith(CALLED) else reader.work_shown_by(key)
        for name in names:
            if name not in called:
                begun.append(name)
            elif (event := reader.event(key)) is None:
                continue
            elif event.what == "attempt failed" and reader.is_caught(key):
                begun_before[name] = len(begun)
            elif event.what == "reopened":
                del begun[begun_before.pop(name, len(begun)) :]
    return [name for name in dict.fromkeys(begun) if not name.startswith(_OF_LIBRARY)]


def _is_entity_without_steps(target: object) -> bool:
    # `Entity` cannot be imported here, because its module imports this one.
    declaration = getattr(target, "_declaration", None)
    return isinstance(declaration, Declaration) and declaration.caller is None
