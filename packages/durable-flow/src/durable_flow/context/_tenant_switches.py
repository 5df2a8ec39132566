"""Lets the work that a step starts follow the step's switch to another tenant.

[RUN-CONTEXT-SWITCH] A start in a step inherits the step's context, with what the step has changed
    in the result of `carry`. An inherited value that no step context has restored stays as it is,
    unless the step sets it to something other than `None`. A start in another thread than that of
    the step inherits every value.

Reason for RUN-CONTEXT-SWITCH: For a value that nothing has restored, `carry` returns a default in
a worker. In another thread it does so for a restored value too, if that is a thread-local.
"""

import json
import threading
from collections.abc import Mapping, Sequence
from contextlib import AbstractContextManager, nullcontext
from dataclasses import dataclass

from durable_flow.context._carry import (
    Calling,
    Carry,
    StepContext,
    is_json,
    starts_carry,
    steps_carry,
)
from durable_flow.context._client_hooks import has_applications_context, hooks_with_carry
from durable_flow.context._step_contexts import add_step_context
from durable_flow.runtime._interface.context import carried_block
from durable_flow.runtime._interface.steps import attempting, innermost_factories, step_factories


@dataclass(frozen=True, slots=True)
class _Baseline:
    """What `carry` returned just before the step function began, in its stored form."""

    carry: Carry
    values: Mapping[str, object]
    has_raised: bool = False

    def read_again(self) -> Mapping[str, object]:
        """Calls `carry` again. An error counts as an empty context if the first call raised too.

        A `carry` that works only in a web request may work once the step has switched tenants.
        """
        try:
            return self.carry() or {}
        except Exception:
            if self.has_raised:
                return {}
            raise

    def was_set(self, name: str, value: object) -> bool:
        """Returns whether the step has set a value: it has changed, and is not new at each call."""
        if value is None or _as_stored({name: value}) == {name: self.values.get(name)}:
            return False
        return self.read_again().get(name) == value


@dataclass(frozen=True, slots=True)
class _Following:
    """The `carry` of a step's starts: the inherited context, with the step's changes applied."""

    inherited: Mapping[str, object]
    baselines: Sequence[_Baseline]
    thread: int

    def __call__(self) -> Mapping[str, object]:
        context = dict(self.inherited)
        if threading.get_ident() == self.thread:
            for baseline in self.baselines:
                self._apply_changes(context, baseline)
        return context

    def _apply_changes(self, context: dict[str, object], baseline: _Baseline) -> None:
        before, now = baseline.values, baseline.read_again()
        for name, inherited in self.inherited.items():
            if name not in before or before[name] != inherited:
                if baseline.was_set(name, now.get(name)):
                    context[name] = now[name]
            elif name not in now:
                context.pop(name, None)
            elif now[name] != inherited:
                context[name] = now[name]
        # What a step binds for its own log need not be JSON, and must not fail its starts.
        for name, value in _as_stored(now).items():
            if name not in self.inherited and (name not in before or before[name] != value):
                context[name] = value


def watch_for_switches() -> None:
    """Adds an empty step context if there is none, so that `following_switches` gets to run."""
    if not step_factories.get() and hooks_with_carry():
        add_step_context(_no_step_context)


def _no_step_context() -> AbstractContextManager[None]:
    """Stands in for the step context of an application that has only `carry`."""
    return nullcontext()


def following_switches(factories: Sequence[StepContext]) -> AbstractContextManager[None]:
    """Returns a context manager in which a step's starts follow its switch to another tenant.

    It is entered around the step function, inside the step contexts of `factories`.
    """
    attempt = attempting.get()
    if attempt is None or not (attempt.context or has_applications_context(factories)):
        return nullcontext()
    block = carried_block.get()
    # A `carrying` block in a step context has already chosen the context of this attempt.
    is_chosen = block is not None and block[1] is attempt
    if is_chosen or not (baselines := _read_baselines()):
        return nullcontext()
    following = _Following(attempt.context, baselines, threading.get_ident())
    if attempt.context:
        return starts_carry(Calling(following))
    if not all(baseline.has_raised for baseline in baselines):
        attempt.capture = Calling(following, yields_to_client=True)
    return nullcontext()


def _read_baselines() -> list[_Baseline]:
    baselines: list[_Baseline] = []
    for carry in _carries():
        try:
            baselines.append(_Baseline(carry, _as_stored(carry() or {})))
        except Exception:  # `carry` may work only in a web request
            baselines.append(_Baseline(carry, {}, has_raised=True))
    return baselines


def _carries() -> list[Carry]:
    """Returns the `carry` of a job's own client, or for a workflow's step those of all clients."""
    if (own := steps_carry.get()) is not None:
        return [own]
    return list({id(one.carry): one.carry for one in hooks_with_carry() if one.carry}.values())


def _as_stored(given: Mapping[str, object]) -> dict[str, object]:
    """Copies through JSON the values that a context can hold."""
    return {name: json.loads(json.dumps(value)) for name, value in given.items() if is_json(value)}


innermost_factories.append(following_switches)
