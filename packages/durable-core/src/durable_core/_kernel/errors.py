"""The engine's own errors, and the questions that it asks about an exception."""

from durable_core._failure_report import is_exception_group, leaves, reason_of
from durable_core._marks import mark_step
from durable_core.errors import Cancelled, DurableError, GiveUp, Misconfigured, Swallowed


class NotRetried(Misconfigured):
    """A workflow stays failed in spite of a retry or a cancellation. Its error is the cause."""


class CallInStep(Misconfigured):
    """A step function has made a call of the run. That ends the pass, and is not recorded."""


class SharedLock(DurableError):
    """A task waits for a lock or a semaphore that is taken outside its workflow."""

    def __str__(self) -> str:
        return (
            f"a task of workflow {self.args[0]!r} waits for a lock or a semaphore that is taken "
            "outside the workflow, or without `async with`: use it in a step, or use limit="
        )


class TaskSwallowed(Swallowed):
    """A task begins a step or a child after the workflow function has returned."""

    def __str__(self) -> str:
        return (
            f"workflow {self.workflow!r} has returned, and one of its tasks goes on to "
            f"{self.keys[0]!r}. Await that task or cancel it, and retry the workflow"
        )


class CancellationSwallowed(Swallowed):
    """A step or a child follows a `gather` that has returned `Cancelled` as a value."""

    def __str__(self) -> str:
        return (
            f"workflow {self.workflow!r} has got Cancelled as a value, and goes on to "
            f"{self.keys[0]!r}. Raise it, clean up in `except Cancelled`, and retry the workflow"
        )


def added_step_failed(key: str, error: BaseException, hidden: str) -> GiveUp:
    """Returns the error of a workflow whose added step has raised at its last attempt."""
    failure = GiveUp(
        f"step {key!r} failed: {reason_of(error)}. The workflow has not handled that exception, "
        f"because its replay has not reached {hidden!r}, which has run. Fix the step, put it "
        "behind run.patched, or restore a call that a deploy has removed, and retry the workflow"
    )
    failure.__cause__ = error
    mark_step(failure, key)
    return failure


def cancellation_in(error: BaseException | None) -> Cancelled | None:
    """Returns the `Cancelled` that an exception is or holds."""
    if error is None:
        return None
    return next((leaf for leaf in leaves(error) if isinstance(leaf, Cancelled)), None)


def failure_in(error: BaseException | None) -> BaseException | None:
    """Returns an exception, unless it is nothing but `Cancelled`."""
    if error is None or all(isinstance(leaf, Cancelled) for leaf in leaves(error)):
        return None
    return error


def stems_from(
    error: BaseException, origin: BaseException | None, *, with_context: bool = False
) -> bool:
    """Returns whether an exception is another, holds it, or was raised `from` it.

    With `with_context`, it also counts that it was raised while the other was being handled.
    """
    found = [error]
    for one in found:
        if one is origin:
            return True
        members = one.exceptions if is_exception_group(one) else ()
        context = one.__context__ if with_context else None
        for part in (*members, one.__cause__, context):
            if part is not None and not any(part is known for known in found):
                found.append(part)
    return False
