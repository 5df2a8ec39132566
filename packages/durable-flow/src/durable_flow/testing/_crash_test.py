"""`crash_everywhere`, and what it returns."""

from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from types import MappingProxyType
from typing import Final, Generic, cast

from durable_conformance.memory import MemoryEffect
from durable_core import keys
from durable_core.contract import CheckpointCodec, T_co
from durable_core.errors import Misconfigured
from durable_core.frozen import AsyncTransparent
from durable_core.parsing import Parser, parsed, returned_by
from durable_flow.entities._testing import refuse_entity
from durable_flow.runtime.run import Again, Run
from durable_flow.testing._checks import Ended, Runs
from durable_flow.testing._crashes import Crashes, describe_faults
from durable_flow.testing._driver import Body, Raised
from durable_flow.testing._io.search import IoSearch
from durable_flow.testing._passes import Completed
from durable_flow.testing._real_store import RealStore, stores_for
from durable_flow.testing._warnings import warn
from durable_flow.testing._written import as_written

_NOTHING: Final[Mapping[str, object]] = MappingProxyType({})


@dataclass(frozen=True, slots=True)
class Survived(Generic[T_co]):  # noqa: UP046 - declares variance
    """What a workflow returned, the keys of its records in order, and how often it crashed.

    `value` is of the type that the workflow's annotation names, as `result` returns it with that
    type. The engine's own notes, such as the order of parallel calls, are neither listed nor
    counted.
    """

    value: T_co
    keys: tuple[str, ...]
    crashes: int


async def crash_everywhere[E, T, Encoded](
    body: Callable[[Run[E]], Awaitable[T]],
    answers: Mapping[str, object] = _NOTHING,
    /,
    *,
    value: object = None,
    workflow: str = "workflow/1",
    codec: CheckpointCodec[Encoded] | None = None,
    ignore: Sequence[object] = (),
    explore: bool = False,
    store: RealStore | None = None,
    raise_once: bool = False,
    check: Callable[[Ended[T]], object] | None = None,
    during_steps: bool = False,
    fail_on_io: bool = False,
) -> Survived[T]:
    """Crash-tests a workflow: runs it once, and then again from a crash after each record.

    It runs on a store in memory whose clock jumps over the sleeps, with `value` as its input.
    `answers` are what it waits for, by the awaited key, and also how a child or the workflow of a
    `result_of` ends (its result, or `Failed`); `Messages(…)` under the key of a `receive` is
    delivered when the workflow waits there. A `run.ask` takes the entity's reply, or `Failed` for a
    refusal. A `result_of` also takes what it returns: `Finished(result)`, or `None` if it has a
    timeout and that is to expire. If the workflow waits for one key again, one of those waits gets
    the answer: the first, or the second when the answer is late. A name such as
    `"approved (durable:wait 3)"` answers that wait alone. An answer that no wait takes on any path
    gets a `UserWarning`, which no filter makes an error.

    Step functions run the first time only. After a crash each returns its original result,
    while `time.time()` and `random` return different values. So any difference after a crash is
    nondeterminism in the workflow function:

    - a side effect outside a step: something that the workflow function can reach
      has changed, or the outcome;
    - a decision by `time.time()` or by `random`: the outcome or the records differ, also when
      an answer came in during the crash;
    - an `except` that handles a failure which no record keeps: the step runs again, or the records
      are not read.

    `datetime.now()`, and a clock imported as in `from time import time`, are shifted only in the
    module of the workflow function. If that has a decorator, such as `@workflow`, a difference
    that they cause is only a `UserWarning`. `durable check` finds them too.

    With `fail_on_io` it also fails if the workflow function uses the network or a database, starts
    a process or changes a file, and names the line. Logs and traces are allowed, and so is a line
    with the comment `# durable: ignore[DUR102]`.

    It is also cancelled after each record, and crashed after all that it records from then on to
    clean up. Cleanup steps, which only a cancelled workflow has, run once per cancellation. If the
    workflow then fails because it has swallowed `Cancelled`, as among the results of
    `gather(return_exceptions=True)`, there is a `UserWarning`, which no filter makes an error. So
    there is for a skipped cleanup in `except asyncio.CancelledError`, and for `as_completed`.

    Where timing can matter, it tries other paths and crashes the workflow there too: each answer
    comes after the next deadline, all answers come first, and parallel steps end in reverse order.
    Such a path stops before a step that the first run did not have. With `explore` it continues,
    and runs that step once.

    With `raise_once` there is one more run for each step, in which that step first raises a
    `ConnectionError`. The workflow is retried as by a worker, and crashed after each later record.
    Steps that only this path has, such as a compensation, run once per such run.

    With `during_steps` there is one more run for each answer and each step that began before it
    came. The answer arrives while that step runs, a waiting branch hears it, and the workflow is
    crashed after each later record. It implies `explore`, and `check` finds the step in
    `Ended.arrived_during`. Nothing arrives during `run.transact`.

    `check` states the application's rule. It is called with an `Ended` for every run that comes to
    an end, once all are over, and refuses one by an `assert` or by returning `False`. It may be
    async. With `check` the workflow is also cancelled while each step runs, while each step waits
    for its retry after a `ConnectionError`, and after each record of the other paths.

    `store` is the URL of a test database, or an open store. The effects of `run.transact` and the
    steps of an ORM are then committed there, behind its fence, and their rows stay.

    `ignore` are objects (lists, dicts, objects with attributes) that the workflow may change
    outside its steps. Two things are not judged, because a correct workflow may act differently
    there: a crash inside an `at_most_once` step, whose outcome is then unknown; and answers that
    came in during a crash, if the workflow then finds other messages in its inbox.

    In a `check`, judge by the `Ended` and not by your mocks, because later runs reuse the results
    of the first. Mock compensations too, since each cancellation may really call them. To test
    `run.pending` or an entity, use `simulate`.

    A step that a step function calls counts as a part of the outer step. It does not run again
    either, and gets no fault of its own.

    `fail_on_io` allows reading files, UDP, and code under `if not is_repeat(...)`. It misses:

    - what compiled code other than an SQL driver sends, such as gRPC or some clients under uvloop;
    - a new directory, and some writes to a file that is neither flushed nor closed;
    - work in a pool of processes, in a `ThreadPool` of `multiprocessing`, in a client's own
      thread, or in a thread that the workflow does not wait for;
    - a cleanup without a step, and any path that the test does not take.

    The test also misses a clock that is read under `run_in_executor`, a `datetime` that freezegun
    has frozen, and a handler that reads an attribute of `GiveUp` which a worker cannot record.

    [RUN-SETTLE] It fails when outcome, key sequence or the number of runs of a recorded step
        differ.
    [RUN-SETTLE-CHECK] It fails when `check` refuses a run, and names what happened in that run.
    [RUN-SETTLE-DURING] With `during_steps`, each signal, message and end of a child also arrives
        during each step that began without it, and a waiting branch hears it before the step ends.

    Raises: `AssertionError` naming each crash and what differed, or what the workflow waits for
    without an answer; and what the workflow raises in the end, if it does so after every crash too.
    `Misconfigured` if `fail_on_io` cannot watch, because a profiler uses `sys.setprofile`.
    """
    refuse_entity(body, "crash_everywhere")
    # The type fits the memory store. With `store`, effects of another type are forwarded to that.
    in_memory = cast("Body[T]", body)
    if check is not None and not callable(cast("object", check)):
        raise TypeError(f"check= takes a function that receives an `Ended`, not {check!r}")
    parse: Callable[[T], T] = _as_stored if codec else partial(_typed, workflow, in_memory)
    runs = Runs(parse)
    io = IoSearch(workflow, body, ignore) if fail_on_io else None
    async with AsyncTransparent(stores_for(store, codec)) as new_store:
        value, answers = as_written(value, answers, codec)
        collected = None if check is None else runs
        crashes = Crashes(in_memory, answers, workflow, value, new_store, ignore, collected)
        crashes.io = io
        cuts = await crashes.run_without()
        for cut in cuts:
            await crashes.run_after(cut)
            await crashes.cancel_after(cut)
        await crashes.vary(explores=explore or during_steps)
        if during_steps:
            await crashes.send_during_each_step()
        if raise_once:
            await crashes.raise_each_once()
        # Only with `check`: a test without it may count how often its cleanup steps ran.
        if check is not None:
            await crashes.cancel_at_each_step()
            await crashes.cancel_after_give_ups()
        await crashes.warn_of_clocks(cuts[0])
    for message in sorted(crashes.warnings):
        warn(message)
    if unused := crashes.unused.describe():
        warn(unused)
    violations = [] if check is None else await runs.violations_of(check)
    repeated_io = [] if io is None else io.faults()
    if faults := [*repeated_io, *crashes.faults, *violations]:
        raise AssertionError(describe_faults(workflow, faults))
    if isinstance(crashes.ending, Completed):
        shown = {
            count: key for count, key in enumerate(crashes.keys, 1) if not key.startswith(keys.LIFE)
        }
        return Survived(
            parse(crashes.ending.value),
            tuple(shown.values()),
            len(shown.keys() & cuts),
        )
    assert isinstance(crashes.ending, Raised)
    raise crashes.ending.error


def _as_stored[T](value: T) -> T:
    return value


def _typed[T](workflow: str, body: Callable[[Run[MemoryEffect]], Awaitable[T]], value: T) -> T:
    """Returns a result as the workflow function's declared type, or as stored if it has none.

    An `Again` is no result, so the declared type does not describe it.
    """
    if issubclass(type(value), Again):
        return value
    try:
        # A `@workflow` already has the parser of its result.
        parse = getattr(body, "returns", None) or returned_by(body)
    except Misconfigured:
        return value
    return parsed(workflow, keys.OUTCOME, cast("Parser[T]", parse), value)
