"""Finds the steps from whose exceptions an error of the workflow has followed."""

from collections.abc import Iterator, Mapping

from durable_core._engine.failure_report import is_exception_group, leaves, step_of
from durable_core.errors import DurableError, GiveUp, StepFailed


def steps_behind(error: BaseException, among: Mapping[str, Exception]) -> list[str]:
    """Returns the steps whose exceptions an error is, holds, or was raised because of."""
    origins = {id(origin) for origin in _origins_of(error, set())}
    return [
        step
        for step, raised in among.items()
        if any(id(leaf) in origins for leaf in leaves(raised))
    ]


def failed_steps_in(error: BaseException) -> list[str]:
    """Returns the calls whose failures an error is, holds, or was raised because of."""
    origins = _origins_of(error, set())
    steps = (one.key if isinstance(one, StepFailed) else step_of(one) for one in origins)
    return list(dict.fromkeys(filter(None, steps)))


def _origins_of(error: BaseException, seen: set[int]) -> Iterator[BaseException]:
    """Returns an error, and what led to it: back to the first one that a call has raised.

        except ConnectionError:  # of "ship"
            await run.step("refund", refund)  # raises too, with that of "ship" as its context

    If both are recorded, reviving the workflow must repeat "refund", and not "ship".
    Test: `test_reviving_repeats_a_failed_compensation_and_not_the_step_before_it`.
    """
    if id(error) in seen:
        return
    seen.add(id(error))
    if is_exception_group(error):
        for member in error.exceptions:
            yield from _origins_of(member, seen)
        return
    yield error
    is_of_library = isinstance(error, DurableError) and not isinstance(error, GiveUp)
    is_raised_by_workflow = not is_of_library and step_of(error) is None
    if isinstance(error, Exception) and is_raised_by_workflow:
        for earlier in (error.__cause__, error.__context__):
            if earlier is not None:
                yield from _origins_of(earlier, seen)
