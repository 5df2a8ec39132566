"""Pydantic AI: decides on deferred tool calls, by the history first. See `durable_ai._past`.

A policy may be a toolset, a hook, a validator or the tool itself, and each of them only raises
`ApprovalRequired`. So a call that was deferred once is deferred again just before it would run, and
one that has run is approved before a handler sees it.
"""

from collections.abc import Awaitable, Callable
from datetime import timedelta
from typing import Any, Literal, Never, cast  # noqa: TID251 # their signatures have `Any`

from pydantic_ai import (
    ApprovalRequired,
    CallDeferred,
    DeferredToolRequests,
    DeferredToolResults,
    RunContext,
    ToolDenied,
)
from pydantic_ai.messages import ToolCallPart

from durable_ai._answers import Answers
from durable_ai._exact import METADATA
from durable_ai._names import names_of
from durable_ai._past import has_note, has_run, make_note, record_of, was_asked
from durable_ai._questions import ask, together
from durable_flow.runtime.history.reader import Reader
from durable_flow.runtime.run import Run
from durable_flow.runtime.run.current import history_of

type Handlers = Callable[[DeferredToolRequests], Awaitable[DeferredToolResults | None]]
type Kind = Literal["approval", "result"]

# A key in the metadata of a tool's record: the call ran without asking any approval handler.
UNASKED = "unasked"


class Approvals:
    """The deferred calls of one run of an agent, in one pass.

    Attributes:
        has_handlers: Whether the application has handlers of deferred calls.
        tells: As in `Durability`.
        waits: As in `Durability`.
    """

    def __init__(self, run: Run[Never], name: str, answers: Answers) -> None:
        self._run, self._name, self._answers = run, name, answers
        self.has_handlers = False
        self.tells = False
        self.waits: bool | timedelta = True
        self._answered: set[str] = set()

    def _name_of(self, ctx: RunContext[Any], call: ToolCallPart) -> str:
        turn = f"{self._name}/{ctx.run_step}"
        return f"{turn}/{call.tool_name}/{call.tool_call_id}{self._answers.suffix}"

    def _was_asked(self, ctx: RunContext[Any], call: ToolCallPart, kind: Kind) -> bool:
        return was_asked(self._run, self._name_of(ctx, call), kind)

    def _was_deferred(self, ctx: RunContext[Any], call: ToolCallPart) -> bool:
        is_noted = has_note(self._run, self._name_of(ctx, call), "needed")
        return is_noted or self._was_asked(ctx, call, "approval")

    def defer_again(self, ctx: RunContext[Any], call: ToolCallPart) -> None:
        """Defers a call that is about to run, if an earlier pass has deferred it."""
        if ctx.tool_call_approved:
            return
        if self._was_deferred(ctx, call):
            raise ApprovalRequired
        if self._was_asked(ctx, call, "result"):
            raise CallDeferred

    def _step_of(self, ctx: RunContext[Any], call: ToolCallPart) -> str | None:
        """Returns the key of the step in which a call has run, if it has.

        That key has the tool's own name, which a toolset may have changed for the model.
        """
        reader = Reader(history_of(self._run))
        start, end = f"{self._name}/{ctx.run_step}/", f"/{call.tool_call_id}{self._answers.suffix}"
        for key in history_of(self._run):
            event = reader.event(key) if key.endswith(end) else None
            if event is None or not event.call.startswith(start):
                continue
            if event.what not in ("began", "returned", "failed"):
                continue
            # The key gets a number if this pass has already replayed a deferral of the call.
            step = names_of(self._run).next_key(event.call)
            record = record_of(self._run, step)
            is_result = _kind_of(record) is not None and not is_deferral(record)
            if is_result or (not reader.call(step).has_result and has_run(self._run, step)):
                return step
        return None

    def _has_run_unasked(self, ctx: RunContext[Any], call: ToolCallPart) -> bool:
        step = None if self._was_deferred(ctx, call) else self._step_of(ctx, call)
        if step is None or not self.has_handlers:
            return step is not None
        # Without the `UNASKED` mark, a handler may have approved the call, and has to replay its
        # waits.
        record = cast("dict[str, dict[str, object]]", record_of(self._run, step) or {})
        return UNASKED in record.get(METADATA, {})

    async def resolve(
        self, ctx: RunContext[Any], handlers: Handlers, requests: DeferredToolRequests
    ) -> DeferredToolResults | None:
        """Returns what the handlers decide, except where the history has decided."""
        unasked = [call for call in requests.approvals if self._has_run_unasked(ctx, call)]
        results = DeferredToolResults(approvals={call.tool_call_id: True for call in unasked})
        pending = requests.remaining(results)
        if pending is None:
            return results
        for call in pending.approvals:
            if self._needs_note(ctx, call):
                await make_note(self._run, self._name_of(ctx, call), "needed")
        results.update(await handlers(pending) or DeferredToolResults())
        results.update(await self._ask_all(ctx, self._taken_from_person(ctx, pending)))
        for call in pending.approvals:
            if self._name_of(ctx, call) not in self._answered:
                await self._keep_decision(ctx, call, results)
        return results if results.approvals or results.calls else None

    def _needs_note(self, ctx: RunContext[Any], call: ToolCallPart) -> bool:
        if has_note(self._run, self._name_of(ctx, call), "needed"):
            return True
        application_may_ask = self.has_handlers or self.waits is False
        if not application_may_ask or self._was_asked(ctx, call, "approval"):
            return False
        return self._step_of(ctx, call) is None

    def _taken_from_person(
        self, ctx: RunContext[Any], requests: DeferredToolRequests
    ) -> list[tuple[Kind, ToolCallPart]]:
        """Returns the calls that a person was asked about, but that a handler has decided this
        time.
        """
        return [
            (kind, call)
            for kind, call in _calls_of(requests)
            if self._was_asked(ctx, call, kind) and self._name_of(ctx, call) not in self._answered
        ]

    async def _keep_decision(
        self, ctx: RunContext[Any], call: ToolCallPart, results: DeferredToolResults
    ) -> None:
        """Overrides a handler's decision that contradicts an earlier pass. Records a denial."""
        name, decision = self._name_of(ctx, call), results.approvals.get(call.tool_call_id)
        is_denied = decision is False or isinstance(decision, ToolDenied)
        if has_note(self._run, name, "denied"):
            if not is_denied:
                results.approvals[call.tool_call_id] = False
            await make_note(self._run, name, "denied")
        elif is_denied or decision is None:
            if self._step_of(ctx, call) is not None:
                results.approvals[call.tool_call_id] = True
            elif is_denied:
                await make_note(self._run, name, "denied")

    async def wait(
        self, ctx: RunContext[Any], requests: DeferredToolRequests
    ) -> DeferredToolResults:
        """Waits until a person has answered about each call that the history has left open."""
        undecided: list[tuple[Kind, ToolCallPart]] = [
            (kind, call)
            for kind, call in _calls_of(requests)
            if kind == "result" or not self._was_decided_by_handler(ctx, call)
        ]
        return await self._ask_all(ctx, undecided)

    def _was_decided_by_handler(self, ctx: RunContext[Any], call: ToolCallPart) -> bool:
        if self._was_asked(ctx, call, "approval"):
            return False
        is_denied = has_note(self._run, self._name_of(ctx, call), "denied")
        return is_denied or self._step_of(ctx, call) is not None

    async def _ask_all(
        self, ctx: RunContext[Any], calls: list[tuple[Kind, ToolCallPart]]
    ) -> DeferredToolResults:
        results = DeferredToolResults()
        answers = await together(self._ask(ctx, kind, call) for kind, call in calls)
        for (kind, call), answer in zip(calls, answers, strict=True):
            if kind == "result":
                results.calls[call.tool_call_id] = answer
            elif isinstance(answer, str):
                results.approvals[call.tool_call_id] = ToolDenied(answer)
            else:
                results.approvals[call.tool_call_id] = answer is True
        return results

    async def _ask(self, ctx: RunContext[Any], kind: Kind, call: ToolCallPart) -> object:
        name = self._name_of(ctx, call)
        self._answered.add(name)
        # With `waits=False`, a question comes from before that option was set, so wait for it.
        waits = True if self.waits is False else self.waits
        return await ask(
            self._run,
            name,
            kind,
            call.tool_name,
            call.args_as_dict(),
            tells=self.tells,
            waits=waits,
        )


def is_deferral(record: object) -> bool:
    """Returns whether the record of a tool's step says that the tool has deferred its call."""
    return _kind_of(record) in ("approval_required", "call_deferred")


def _kind_of(record: object) -> str | None:
    match record:
        case {"kind": str(kind)}:
            return kind
        case _:
            return None


def _calls_of(requests: DeferredToolRequests) -> list[tuple[Kind, ToolCallPart]]:
    approvals: list[tuple[Kind, ToolCallPart]] = [("approval", one) for one in requests.approvals]
    results: list[tuple[Kind, ToolCallPart]] = [("result", one) for one in requests.calls]
    return approvals + results
