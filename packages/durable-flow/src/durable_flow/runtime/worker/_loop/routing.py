"""Finds the function for a workflow id, and postpones the workflows that cannot run here.

[RUN-WORK-VERSION] A run whose version the worker lacks is left to other workers as in
    RUN-WORK-UNKNOWN, also if it is cancelled. The stored reason names the version, and no record is
    written. So is a new run whose input no version can read, if the worker has a version above 1.

[RUN-WORK-MARKED] A workflow whose history has the mark of a later engine is left to other workers,
    also if it is cancelled or past its deadline. The worker writes no record, uses no attempt,
    frees no slot and notifies nobody. It logs once what to do. The delay and the stored reason
    follow RUN-WORK-UNKNOWN. `resume` raises `NotParsed` before it writes anything.

Reason for RUN-WORK-MARKED: During a deploy or after a rollback, this release would misread the
history. It would fail the workflow, or end it as cancelled without its cleanup.

[RUN-WORK-BARE] A worker refuses to start with one function that is not a `@workflow` and is not in
    a list or a dict. Only on a test double in memory does such a function run every id.

Reason for RUN-WORK-BARE: The function would run the workflows of other programs. To route by its
name instead would silently strand the workflows of a function that serves several names.

[RUN-SERVE] Each workflow function serves the ids that begin with the function's name, as in
    `order/42`; a sole function also serves every id without a slash, such as a UUID. An id
    beginning with another name may belong to another program, and is left alone. Ctrl+C ends the
    program without a traceback. The options are those of `open`.
"""

from collections.abc import Collection, Mapping
from typing import cast, override

from durable_core.contract import Listed, Starter, Turn, offers
from durable_core.engines.postponing import Postponements
from durable_core.errors import Misconfigured, shortened
from durable_core.keys import CANCEL, CANCELLED, ENDED, GROUP, INBOX, INPUT, is_reserved
from durable_flow.runtime._functions.step_contexts import start_checks
from durable_flow.runtime._functions.versions import VersionMissing, group_by_name, versions_of
from durable_flow.runtime._functions.workflow_functions import check_workflow_function
from durable_flow.runtime._steps.transactional import is_test_double
from durable_flow.runtime.events import log
from durable_flow.runtime.history._engine_mark import NEEDS_LATER_RELEASE
from durable_flow.runtime.history._traces import POSTPONED
from durable_flow.runtime.run import Run
from durable_flow.runtime.worker._endings.decisions import HandBack
from durable_flow.runtime.worker._features import route_by_prefix, route_by_suffix
from durable_flow.runtime.worker._settings import (
    WorkerSettings,
    WorkflowFunction,
    WorkflowFunctions,
    may_log_messages,
)

# The most names for which `warn_if_misrouted` warns: one function may serve any number on purpose.
_MAX_MISROUTED = 10


class Unrouted(Postponements):
    """What a worker could not run, and has warned of. It lasts across calls of `run`."""

    def __init__(self) -> None:
        super().__init__()
        # Pairs of a workflow name and a description of the version that is missing.
        self.versions: set[tuple[str, str]] = set()
        self.misrouted: set[str] = set()  # names that the worker's one bare function has run
        self.has_met_mark: bool = False
        # For each workflow, the record key of which `warn_if_wakeup_is_astray` has last warned.
        self.astray: dict[str, str] = {}

    @override
    def _forget(self, workflow: str) -> None:
        super()._forget(workflow)
        self.astray.pop(workflow, None)


class Router[E]:
    """The workflow functions of one run of a worker."""

    def __init__(
        self, settings: WorkerSettings[E], functions: WorkflowFunctions[E], unrouted: Unrouted
    ) -> None:
        self._settings = settings
        self._unrouted = unrouted
        self._by_name: Mapping[str, WorkflowFunction[E]] = {}
        self._for_all: WorkflowFunction[E] | None = None
        if callable(functions) and not hasattr(functions, "workflow_name"):
            check_workflow_function(functions)
            if not is_test_double(settings.durable):
                raise _refusal_of_bare(functions)
            self._for_all = functions
        else:
            self._by_name = by_name(functions)

    @property
    def names(self) -> list[str] | None:
        """The names of the functions, or `None` if one function runs every workflow."""
        return sorted(self._by_name) if self._for_all is None else None

    @property
    def versions(self) -> dict[str, Collection[int]]:
        """The versions of each name, unless the mapping may load the functions lazily."""
        return {name: versions_of(one).keys() for name, one in self._loaded_by_name.items()}

    @property
    def _loaded_by_name(self) -> Mapping[str, WorkflowFunction[E]]:
        return self._by_name if type(cast("object", self._by_name)) is dict else {}

    @property
    def _loaded(self) -> Collection[WorkflowFunction[E]]:
        """All versions of the named functions, or none if their mapping may load them lazily."""
        named = self._loaded_by_name.values()
        return [version for function in named for version in versions_of(function).values()]

    def check_functions(self) -> None:
        """Raises `Misconfigured` if one of the `start_checks` does."""
        for check in start_checks:
            check(self._loaded if self._for_all is None else [self._for_all])

    def let_functions_check(self) -> None:
        """Lets each `@workflow` and job check that this process and its store can run it."""
        for function in {id(function): function for function in self._loaded}.values():
            if check := getattr(type(function), "_check_at_startup", None):
                check(function, self._settings.durable)

    def find(self, workflow: str) -> WorkflowFunction[E] | None:
        """Returns the function that runs a workflow, if this worker has the function."""
        if route := route_by_prefix(workflow):
            return route(self._settings.durable, workflow, self.find)
        name = _name_of(workflow)
        if name == GROUP:
            return _run_group
        function = self._for_all or self._by_name.get(name)
        if function is None and (route := route_by_suffix(name)):
            return route(self._settings.durable, workflow, self.find)
        if function is None and name == workflow:
            return self._by_name.get("")
        return function

    def warn_if_misrouted(self, workflow: str, function: WorkflowFunction[E]) -> None:
        """Warns, once for each name, that the one bare function runs a workflow of another name."""
        if function is not self._for_all:
            return
        name = _name_of(workflow)
        own = getattr(function, "__name__", name)
        warned = self._unrouted.misrouted
        if name in (own, workflow) or name in warned or len(warned) == _MAX_MISROUTED:
            return
        warned.add(name)
        log.warning(
            "%s: this worker runs it with the function %r, because one bare function runs every "
            "workflow in memory. A real store refuses that: use @workflow, or pass {%r: ...}",
            workflow,
            own,
            own,
        )

    def warn_if_wakeup_is_astray(self, turn: Turn) -> None:
        """Warns, once for each signal or message, that it may have woken the wrong queue.

        A split store does not know a workflow's queue, and wakes it in the sender's. But a workflow
        without a function here may also belong to this queue, during a deploy. [DUR-ARRIVE-QUEUE]
        """
        if offers(self._settings.durable, Starter):  # such a store knows each workflow's queue
            return
        workflow = turn.delivery.workflow
        key = _last_arrival(turn.records or {})
        if key is None or self._unrouted.astray.get(workflow) == key:
            return
        self._unrouted.astray[workflow] = key
        log.warning(
            "%s: if this workflow runs in another queue, its wakeup for %s is lost, because a "
            "split store wakes only the sender's queue. The record is kept: open the store with "
            "the workflow's queue, and call store.scheduler.make_due(%r)",
            workflow,
            _describe_arrival(key),
            workflow,
        )

    def postpone(self, workflow: str) -> HandBack:
        """Leaves a workflow to other workers: a newer or older worker may have the function."""
        delay = self._unrouted.postpone(workflow, self._settings.monotonic())
        reason = self._unrouted.report_unknown(workflow, self._settings.name, self._by_name)
        return HandBack(reason, delay, is_shown=True)

    def postpone_version(self, workflow: str, missing: VersionMissing) -> HandBack:
        """Leaves a run to the workers that have its version. [RUN-WORK-VERSION]"""
        name = _name_of(workflow)
        at_hand = missing.at_hand + (missing.refusals if may_log_messages(self._settings) else "")
        if (name, missing.wanted) not in self._unrouted.versions:
            self._unrouted.versions.add((name, missing.wanted))
            log.warning(
                "%s: this worker has no function called %r %s, and leaves the workflow to others; "
                "it has: %s",
                workflow,
                name,
                missing.wanted,
                at_hand,
            )
        delay = self._unrouted.postpone(workflow, self._settings.monotonic())
        reason = (
            f"{POSTPONED} {name!r} {missing.wanted} in the worker {self._settings.name}, which "
            f"has: {at_hand}"
        )
        return HandBack(reason, delay, is_shown=True)

    def postpone_marked(self, workflow: str) -> HandBack:
        """Leaves a workflow to the workers of a later release. [RUN-WORK-MARKED]"""
        if not self._unrouted.has_met_mark:
            self._unrouted.has_met_mark = True
            log.warning(
                "%s: a later release has run this workflow, so this worker leaves it and all such "
                "workflows to others. Upgrade this worker, or keep one of that release running",
                workflow,
            )
        delay = self._unrouted.postpone(workflow, self._settings.monotonic())
        reason = (
            f"{NEEDS_LATER_RELEASE}, which has run it: upgrade the worker {self._settings.name}"
        )
        return HandBack(reason, delay, is_shown=True)


def _refusal_of_bare(function: object) -> Misconfigured:
    name = getattr(function, "__name__", "")
    given = f"[{name}]" if name.isidentifier() else "{'order': function}"
    return Misconfigured(
        f"this worker was given the bare function {name or shortened(function)}, and would run "
        f"every workflow of the store with it, also those of other names. Pass {given}, or a dict "
        "with each name that it serves: a name is the part of an id before the first '/', and '' "
        "serves the ids without one"
    )


def by_name[E](functions: WorkflowFunctions[E]) -> Mapping[str, WorkflowFunction[E]]:
    """Returns workflow functions by name. Raises: `Misconfigured`."""
    if callable(functions):
        functions = [functions]
    if isinstance(functions, (list, tuple)) and all(map(callable, functions)):
        named = group_by_name(functions)
        if not named:
            raise Misconfigured(
                "a worker takes one function, or several with names of their own, and not "
                f"{shortened(functions)}. Each version of a workflow needs its own version="
            )
    elif hasattr(functions, "keys"):
        # This may be any mapping, including one that loads the functions lazily.
        named = cast("dict[str, WorkflowFunction[E]]", functions)
    else:
        raise Misconfigured(
            "a worker takes one function, a list, or a dict of functions such as "
            f"{{'order': order}}, and not {shortened(functions)}"
        )
    if type(named) is dict:
        for name, function in named.items():
            if not callable(cast("object", function)):
                raise Misconfigured(
                    f"a worker takes one function for the name {name!r}, and not "
                    f"{shortened(function)}. Give it the versions of a workflow in a list without "
                    "a dict, such as [order_v1, order]"
                )
            check_workflow_function(function)
    return named


async def _run_group[E](run: Run[E]) -> list[object]:
    """The workflow function of a group, which runs a share of the items of `Run.children`."""
    active = run._pass  # pyright: ignore[reportPrivateUsage]
    # This id has no input if it only stores slots that a group has handed on, and `cancel` has
    # woken it. See `_holds.children`.
    if INPUT not in active.records:
        return []
    return await active.patterns.group()


def is_postponed(listed: Listed) -> bool:
    """Returns whether a retrying workflow only waits for a worker with the function."""
    return listed.reason is not None and listed.reason.startswith(POSTPONED)


def _last_arrival(records: Mapping[str, object]) -> str | None:
    """Returns the key of a pending cancellation, or the last key if a client may have sent it."""
    if CANCEL in records and CANCELLED not in records:
        return CANCEL
    last = next(reversed(list(records)), INPUT)
    if last.startswith((INBOX, ENDED)):
        return last
    return None if last == INPUT or is_reserved(last) else last


def _describe_arrival(key: str) -> str:
    if key == CANCEL:
        return "the cancellation"
    if key.startswith(ENDED):
        return f"the end of {key.removeprefix(ENDED)!r}"
    return "a signal or a message" if key.startswith(INBOX) else f"the signal {key!r}"


def _name_of(workflow: str) -> str:
    return workflow.partition("/")[0]
