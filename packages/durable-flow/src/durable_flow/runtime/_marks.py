"""Sets and reads the full engine's *marks*: attributes that tell distant code about an exception.

The marks that both engines use are in `durable_core._marks`, whose rules hold here too.

| attribute | set by | read by |
| --- | --- | --- |
| `durable_closed_limit` | a `Limit` of 0 | the worker |
| `durable_killed` | `--kill-after` | the attempt that records the failure |
| `_durable_undone`, `_durable_open_saga` | a saga | the worker's log |
| `_durable_grouped` | the attempt that takes a `GiveUp` out of a group; a saga | the worker's log |
| `_durable_fallbacks` | a saga | the search for cleanups that a cancellation has cut off |

Test: `test_no_other_module_knows_the_marks`.
"""

from collections.abc import Collection
from inspect import getattr_static
from typing import cast


def mark_closed_limit(error: BaseException) -> None:
    """Marks an exception as raised because a `Limit` of 0 admits nothing."""
    vars(error)["durable_closed_limit"] = True


def is_of_closed_limit(error: BaseException | None) -> bool:
    """Returns whether an exception, or each one of a group, is from a `Limit` of 0."""
    if isinstance(error, BaseExceptionGroup):
        group = cast("BaseExceptionGroup[BaseException]", error)  # fits any group
        return all(map(is_of_closed_limit, group.exceptions))
    return error is not None and vars(error).get("durable_closed_limit") is True


def mark_killed(error: BaseException) -> None:
    """Notes that an exception stands for an earlier attempt, whose process was killed."""
    vars(error)["durable_killed"] = True


def is_of_killed_attempt(error: BaseException) -> bool:
    """Returns whether an exception has the mark of `mark_killed`."""
    return vars(error).get("durable_killed") is True


# What the log advises when an exception fails its workflow


def mark_retry_futile(error: BaseException | type[BaseException], why: str) -> None:
    """Has the log say `why` in place of the advice to retry, for an exception or a whole class."""
    if isinstance(error, type):
        setattr(error, "_durable_undone", why)  # noqa: B010 - no class declares it
    else:
        vars(error)["_durable_undone"] = why


def why_retry_is_futile(error: BaseException) -> str:
    """Returns the text of `mark_retry_futile`, or ""."""
    # A static lookup, because an exception's `__getattr__` may return anything.
    why: object = getattr_static(error, "_durable_undone", "")
    return why if isinstance(why, str) else ""


def mark_caution(error: BaseException, caution: str) -> None:
    """Attaches a warning to an error, which the log shows before its advice to retry."""
    vars(error)["_durable_open_saga"] = caution


def take_caution(error: BaseException) -> str:
    """Returns and removes the text of `mark_caution`, or "".

    It is removed because another workflow may raise the same exception object.
    """
    return str(vars(error).pop("_durable_open_saga", ""))


def mark_out_of_group(error: BaseException, key: str) -> None:
    """Marks an exception with the step that has raised it inside an exception group."""
    vars(error)["_durable_grouped"] = key


def take_step_of_group(error: BaseException) -> str | None:
    """Returns the step of `mark_out_of_group`, if any, and removes it from the exception."""
    key: object = vars(error).pop("_durable_grouped", None)
    return key if isinstance(key, str) else None


# Cancellation


def mark_fallbacks(error: BaseException, blocks: Collection[object]) -> None:
    """Marks a `Cancelled` with the `except` blocks in which a saga was begun.

    Such a saga is a fallback after another failure, so those blocks do not count as cleanups.
    """
    vars(error)["_durable_fallbacks"] = blocks


def fallbacks_of(error: BaseException) -> Collection[object]:
    """Returns the `except` blocks that `mark_fallbacks` has attached to an error."""
    blocks: Collection[object] = vars(error).get("_durable_fallbacks", ())
    return blocks
