"""The small optional protocols, each of which tells the engine one thing or saves it a read."""

from collections.abc import Callable
from datetime import timedelta

from durable_conformance._models.programs.model import find, has_method
from durable_conformance._reference import STATES
from durable_conformance._suite._common import SECOND, begun, joins, require, started
from durable_conformance._suite.guest import apply, host_of, in_plain_thread
from durable_conformance._support.case import shows
from durable_conformance._support.context import LONG, NOW, Bench
from durable_conformance._support.expect import Broken, NotApplicable, answers, holds, same, told
from durable_conformance._support.marking import UNUSUAL, Marking
from durable_core import contract
from durable_core.codec import Coding
from durable_core.contract import Finished, Host, offers
from durable_core.errors import NotEncodable
from durable_core.keys import INPUT

_ROUNDING = timedelta(milliseconds=2)


def _as_a[T](protocol: Callable[..., T], part: object, name: str = "store") -> T:
    """Returns a part of the store, or ends the case as not applicable."""
    if not offers(part, protocol):
        raise NotApplicable(f"the {name} does not offer {protocol.__name__}")
    return part


@shows("CAT-ESTIMATE")
async def it_counts_by_state(bench: Bench) -> None:
    """An estimate has known states and valid counts, also for a table without statistics."""
    estimator = _as_a(contract.CountEstimator, bench.durable)
    await started(bench)
    estimate = await answers(estimator.estimate_counts(), "estimate_counts") or {}
    is_valid = set(estimate) <= set(STATES) and all(map(_is_a_count, estimate.values()))
    holds(is_valid, "an estimate has a count for each of some states", estimate)


def _is_a_count(number: object) -> bool:
    return isinstance(number, int) and number >= 0


@shows("QUE-ESTIMATE")
async def only_the_backlog_is_estimated(bench: Bench) -> None:
    """The names of the queues are exact, and so is whether each is paused."""
    estimator = _as_a(contract.QueueEstimator, bench.durable)
    queues = _as_a(contract.Queues, bench.durable)
    await started(bench)
    await queues.pause_queue(bench.at.queue)
    if (estimate := await answers(estimator.estimate_queues(), "estimate_queues")) is not None:
        exact = [(one.queue, one.paused) for one in await queues.queues()]
        same([(one.queue, one.paused) for one in estimate], exact, "the queues of an estimate")


@shows("DUR-JOINED-READ", when=joins)
async def the_last_records_come_in_order(bench: Bench) -> None:
    """`last_records` keeps the order, with the transaction's records after the committed ones."""
    require(bench, "joined")
    workflow = await started(bench)
    await bench.durable.arrive(workflow, "z", 2)
    async with bench.harness.application(bench.at) as application:
        reader = _as_a(contract.JoinedReader, application.client, "joined client")
        message = await application.client.deliver(workflow, 3)
        await application.client.arrive(workflow, "a", 4)
        records = [(INPUT, 1), ("z", 2), (message.key, 3), ("a", 4)]
        for count in (1, 3, 9):
            last = await answers(reader.last_records(workflow, count), "last_records")
            same(list(last.items()), records[-count:], f"the last {count} records")
        same(dict(await reader.last_records(bench.workflow(), 1)), {}, "those of an unknown id")


@shows("DUR-JOINED-AGE", when=joins)
async def it_is_that_of_the_first_record(bench: Bench) -> None:
    """`age_of` counts from the first record, so a later one does not make a workflow younger."""
    require(bench, "joined")
    stopwatch, pause = bench.stopwatch(), LONG if bench.manual else SECOND / 20
    workflow = await started(bench)
    await bench.elapse(pause)
    await bench.durable.arrive(workflow, "later", 1)
    async with bench.harness.application(bench.at) as application:
        client = _as_a(contract.JoinedAge, application.client, "joined client")
        age = await answers(client.age_of(workflow), "age_of")
        most = stopwatch()
        holds(pause - _ROUNDING <= age <= most + _ROUNDING, f"an age of {pause} to {most}", age)
        same(await client.age_of(bench.workflow()), NOW, "the age of an unknown workflow")


@shows("GST-EXPLAIN", of=Host)
async def an_unknown_error_is_not_explained(bench: Bench) -> None:
    """`explain_commit` returns None for a foreign error, so that the step fails with that error."""
    explainer = _as_a(contract.CommitExplainer, await host_of(bench).guest(), "guest")
    explained = explainer.explain_commit(LookupError("of the application"), bench.workflow(), "k")
    same(explained, None, "the explanation of an error that is not the database's")


@shows("GST-PUBLISH", of=Host)
async def entries_share_the_fate_of_the_record(bench: Bench) -> None:
    """A guest's stream entries are stored with the commit, and a rollback leaves none."""
    publisher = _as_a(contract.GuestPublisher, await host_of(bench).guest(), "guest")
    for hook in ("joined", "effects", "streams"):
        require(bench, hook)
    holder = await bench.claim(bench.workflow())
    with bench.harness.blocking_application(bench.at) as application:
        for end, promised in ((application.rollback, []), (application.commit, [1, 2])):
            await apply(bench, application, holder)
            publishing = publisher.publish_in(application.connection, holder, "k", [1, 2], 10)
            await in_plain_thread(publishing)
            end()
            entries = await bench.streams.published(holder.workflow)
            same([one.value for one in entries], promised, f"the stream after a {end.__name__}")


@shows("DUR-WATCHING")
async def a_watcher_misses_no_end_and_keeps_none(bench: Bench) -> None:
    """A watcher sees an end between `result` and `watch`, and a later watcher starts afresh."""
    store, other = _as_a(contract.Watchable, bench.durable), await bench.open()
    turn = await begun(bench)
    workflow = turn.holder.workflow
    with store.watching(workflow) as watcher:
        same(await watcher.result(workflow), None, "the result of a running workflow")
        await other.finish(turn, 1)
        await answers(watcher.watch(workflow, LONG), "watch, after an end since the last result")
        same(await watcher.result(workflow), Finished(1), "the result after the end")
    await other.delete(workflow)
    await other.arrive(workflow, INPUT, 2)
    with store.watching(workflow) as watcher:
        same(await watcher.result(workflow), None, "the result of the next run, in a new block")


@shows("DUR-PIPELINE")
async def there_is_at_least_one_group(bench: Bench) -> None:
    """`pipeline_depth` is at least one, since a worker divides its turns by it."""
    depth: object = _as_a(contract.Pipelined, bench.durable).pipeline_depth
    holds(_is_a_count(depth) and depth != 0, "pipeline_depth is an int of at least one", depth)


@shows("ANY-OWN-CLOCK")
async def it_keeps_pace_with_the_store(bench: Bench) -> None:
    """`monotonic()` counts seconds at the pace of the store's clock."""
    monotonic = _as_a(contract.OwnClock, bench.durable).monotonic
    stopwatch, pause = bench.stopwatch(), LONG if bench.manual else SECOND / 20
    began = monotonic()
    await bench.elapse(pause)
    passed = timedelta(seconds=monotonic() - began)
    most = stopwatch() + SECOND / 20  # the system's clock may be coarse
    promised = f"monotonic advances by {pause} to {most}"
    if bench.manual:
        promised += " (a harness passes `monotonic=at.clock.monotonic` to a SplitDurable)"
    holds(pause - _ROUNDING <= passed <= most, promised, passed)


@shows("ANY-STAND-IN")
async def a_store_that_processes_share_is_none(bench: Bench) -> None:
    """A store that processes share is not a test double, or transactional steps would be unsafe."""
    store = _as_a(contract.StandIn, bench.durable)
    promised = "a store whose harness offers processes is no test double"
    holds(not (store.is_test_double and "processes" in bench.harness.offers), promised, "it is one")


@shows("SCH-NAMED")
async def it_is_the_queue_that_is_served(bench: Bench) -> None:
    """`scheduler.queue` names the queue that is served, also in a view."""
    scheduler = _as_a(contract.NamedQueue, bench.scheduler, "scheduler")
    require(bench, "queues")
    same(scheduler.queue, bench.at.queue, "the queue of the scheduler")
    if has_method(bench, "put_back"):
        same(find(bench.durable, "in_queue")("away").scheduler.queue, "away", "that of a view")


@shows("CKP-CODING")
async def it_has_the_codec_of_the_store(bench: Bench) -> None:
    """The store exposes its codec, or tracebacks would be in the clear beside encrypted values."""
    _as_a(contract.Coded, bench.checkpointer, "checkpointer")
    require(bench, "codec")
    coding = find((await bench.open(codec=Marking())).checkpointer, "coding")
    holds(issubclass(type(coding), Coding), "coding is a Coding", coding)
    try:
        same(coding.roundtrip(UNUSUAL), UNUSUAL, "a value that only the store's codec takes")
    except NotEncodable as refusal:
        raise Broken("coding has the codec that the store was opened with", told(refusal)) from None
