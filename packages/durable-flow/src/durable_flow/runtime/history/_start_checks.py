"""Checks the arguments of a start, and puts them in the form for a store."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from datetime import UTC, datetime, timedelta
from typing import cast

from durable_core import keys
from durable_core.codec import as_name
from durable_core.contract import Start, Starter, offers
from durable_core.engines.values import as_queue
from durable_core.errors import Misconfigured, shortened
from durable_flow.runtime.history.starts import StartNote, StartOptions
from durable_flow.runtime.history.tags import tags_as_text

_ZERO = timedelta(0)


def describe_start(
    workflow: str,
    value: object,
    options: StartOptions,
    *,
    by_message: bool = False,
    now: datetime | None = None,
) -> Start:
    """Returns a start in the form for a `Starter`.

    A delay that is a moment counts from `now`, by default the time of this machine.

    Raises:
        TypeError: An option is unknown or of a wrong type.
        ValueError: The id or an option is invalid.
    """
    workflow = as_name(workflow)
    keys.check_workflow(workflow)
    if unknown := sorted(options.keys() - StartOptions.__annotations__.keys()):
        raise TypeError(
            f"{unknown[0]!r} is not a start option of workflow {workflow[:80]!r}: the options are "
            f"{', '.join(StartOptions.__annotations__)}"
        )
    delay, begins = _checked_delay(workflow, options.get("delay"), now)
    ahead = options.get("ahead", _ZERO)
    keys.check_ahead(ahead)
    if (queue := as_queue(options.get("queue"))) is not None:
        keys.check_name(queue, "the queue", workflow=workflow)
    tags = options.get("tags")
    texts = {} if tags is None else tags_as_text(workflow, tags)
    if (deadline := options.get("deadline")) is not None:
        deadline = _checked_time(deadline, f"the deadline of workflow {workflow[:80]!r}")
    start_options = StartNote(delay, deadline, ahead, by_message, begins)
    return Start(workflow, value, queue or "", delay, ahead, texts, start_options.as_record())


def _checked_delay(
    workflow: str, given: object, now: datetime | None
) -> tuple[timedelta, datetime | None]:
    """Returns how long a delay lasts, and the delay's end if given as a moment."""
    if given is None or given == _ZERO:
        return _ZERO, None
    what = f"the delay of workflow {workflow[:80]!r}"
    delay = _checked_time(given, what)
    if isinstance(delay, timedelta):
        return delay, None
    if now is None:
        # This only sets the first wakeup: the worker compares the moment with the store's clock.
        now = datetime.now(UTC)  # noqa: TID251
    left = max(delay - now, _ZERO)
    if left:
        keys.check_duration(left, what)
    return left, delay


def _checked_time(given: object, what: str) -> timedelta | datetime:
    """Returns a positive duration, or a moment in UTC."""
    if isinstance(given, timedelta):
        keys.check_duration(given, what)
        return given
    if not isinstance(given, datetime):
        raise TypeError(f"{what} must be a timedelta or a datetime, not {type(given).__name__}")
    if given.utcoffset() is None:
        raise ValueError(f"{what} has no time zone: write datetime(..., tzinfo=UTC)")
    try:
        return given.astimezone(UTC)
    except OverflowError:
        raise ValueError(f"{what} is outside the years 1 to 9999") from None


def pairs_in[K, V](inputs: Mapping[K, V] | Iterable[tuple[K, V]]) -> Iterator[tuple[K, V]]:
    """Yields the id and the input of each workflow that `start_many` was given.

    Raises:
        TypeError: An item is not a pair. A two-character string or a two-key dict does not count.
    """
    given = cast("object", inputs)
    if isinstance(given, Mapping):
        yield from cast("Mapping[K, V]", given).items()
        return
    is_many = isinstance(given, Iterable) and not isinstance(given, (str, bytes))
    for item in cast("Iterable[object]", inputs) if is_many else [inputs]:
        if not _is_pair(item):
            raise TypeError(
                "start_many() takes a mapping from id to input, or pairs of both, and was given "
                f"{shortened(item)}"
            )
        workflow, value = cast("tuple[K, V]", item)
        yield workflow, value


def _is_pair(item: object) -> bool:
    if isinstance(item, (str, bytes)) or not isinstance(item, Sequence):
        return False
    return len(cast("Sequence[object]", item)) == 2


def starter_of(store: object, what: str) -> Starter:
    """Returns a store as a `Starter`. Raises `Misconfigured`, naming `what`, for other stores."""
    if not offers(store, Starter):
        raise Misconfigured(
            f"{type(store).__name__} does not support {what}: that needs a store with the protocol "
            "durable_core.contract.Starter"
        )
    return store
