"""What a worker decides to do with a turn, and which errors are final."""

import os
import traceback
from datetime import datetime, timedelta
from typing import TypeAlias, cast

from durable_core._failure_report import is_group, is_marked_final
from durable_core._worker.sealing import seal_failure
from durable_core.contract import Durable, E, Turn, Value, Wait
from durable_core.errors import SAME_EVERY_PASS, NotParsed
from durable_core.run import Again
from durable_core.sealing import Sealer

_CORE = os.path.dirname(os.path.dirname(__file__))


class Finish(Value):
    """The workflow has an outcome; or it begins again, with a value that is `Again`. [RUN-AGAIN]

    `seen` is the last message that the body read. [DUR-FINISH-UNREAD]
    """

    value: object
    seen: str | None
    ending: str = "completed"


class Pause(Value):
    """The workflow waits."""

    due: datetime | None
    waiting: tuple[Wait, ...]
    ending: str
    reason: str | None = None
    trace: str = ""


class Fail(Value):
    """The attempt failed: the workflow is tried again as `attempt`, or failed when `again_in` is
    `None`.
    """

    reason: str
    again_in: timedelta | None
    attempt: int | None = None
    error: BaseException | None = None
    trace: str = ""
    ending: str = "failed"


class HandBack(Value):
    """The attempt does not count.

    With `is_shown` operators see the workflow as one that is tried again, and the reason.
    """

    reason: str
    again_in: timedelta = timedelta(0)
    ending: str = "handed back"
    is_shown: bool = False


Answer: TypeAlias = Finish | Pause | Fail | HandBack


async def send(durable: Durable[E], turn: Turn, answer: Answer) -> None:
    """Sends an answer to the store."""
    match answer:
        case Finish(value, seen) if isinstance(value, Again):
            await durable.restart(turn, cast("Again[object]", value).value, after=seen)
        case Finish(value, seen):
            await durable.finish(turn, value, seen=seen)
        case Pause(due, waiting, reason=reason, trace=trace):
            sealer = Sealer.of(durable)
            await durable.pause(
                turn,
                due,
                waiting=sealer.seal_waits(waiting),
                reason=reason,
                trace=sealer.seal(trace),
            )
        case Fail(reason, again_in, attempt, error, trace):
            sealer = Sealer.of(durable)
            await durable.fail(
                turn,
                seal_failure(sealer, reason, error),
                again_in,
                trace=sealer.seal(trace),
                attempt=attempt,
            )
        # Not after a failure, whose reason says more; and `fail` would forget the lapses.
        case HandBack(reason, again_in, is_shown=True) if (
            turn.delivery.attempt == 1 and not turn.delivery.lapses
        ):
            await durable.fail(turn, reason, again_in, attempt=turn.delivery.attempt)
        case HandBack(again_in=again_in):
            await durable.hand_back(turn, again_in)


def is_final(error: BaseException, give_up_on: tuple[type[BaseException], ...]) -> bool:
    """Says whether a retry is useless.

    For a group, that must be true of every exception in it. [RUN-WORK-RETRY]
    """
    if is_group(error):
        return all(is_final(inner, give_up_on) for inner in error.exceptions)
    if is_marked_final(error):
        return True
    # another version of the code may be able to read an older record
    if isinstance(error, NotParsed):
        return error.fresh or isinstance(error, give_up_on)
    return isinstance(error, (*SAME_EVERY_PASS, *give_up_on)) or _is_misuse(error)


def _is_misuse(error: BaseException) -> bool:
    """Says whether this library raised it itself because of what it was given: `run.sleep("x", 5)`
    will not get better.
    """
    # Python raised it at the call
    if type(error) is TypeError and str(error).startswith(("Run.", "RunSteps.")):
        return True
    files = [frame.f_code.co_filename for frame, _ in traceback.walk_tb(error.__traceback__)]
    return (
        isinstance(error, (TypeError, ValueError)) and bool(files) and files[-1].startswith(_CORE)
    )
