"""Starter: starts with options, and a message that starts its workflow."""

from datetime import timedelta

from durable_conformance._suite._common import (
    ALMOST_A_DAY,
    begun,
    firsts,
    joins,
    together,
    unchanged,
    unencodable,
)
from durable_conformance._suite._edges import in_batches
from durable_conformance._suite._lost_replies import lose_each_reply, writes_named
from durable_conformance._support.case import shows
from durable_conformance._support.context import EVENTUALLY, LONG, NOW, Bench
from durable_conformance._support.expect import (
    Broken,
    NotApplicable,
    answers,
    fenced,
    holds,
    raises,
    same,
)
from durable_core.contract import (
    Entry,
    Prioritizer,
    Recorded,
    Start,
    Starter,
    StartReporter,
    Turn,
    Wait,
)
from durable_core.errors import NotAsked, NotEncodable
from durable_core.keys import ENDING, INPUT, LIFE, STARTED, first_life

TOLERANCE = 256  # by how many positions SCH-NEXT-OLDEST lets a queue's order be off
MOMENT = timedelta(milliseconds=50)


async def start(bench: Bench, one: Start) -> Recorded:
    """Starts one workflow through `start_many`."""
    (recorded,) = await answers(bench.as_a(Starter).start_many([one]), "start_many")
    return recorded


async def send(bench: Bench, one: Start, message: object, once: str | None = None) -> Entry[object]:
    """Sends a message that may start its workflow."""
    call = bench.as_a(Starter).deliver_or_start(one, message, once=once)
    return await answers(call, "deliver_or_start")


@shows("STA-ATOMIC", of=Starter)
async def note_input_and_wakeup(bench: Bench) -> None:
    """Each start is due, and has its note, if it was given one, before its input."""
    noted, plain = bench.workflow(), bench.workflow()
    starts = [Start(noted, [1], note={"n": 1}), Start(plain)]
    recorded = await answers(bench.as_a(Starter).start_many(starts), "start_many")
    same(list(recorded), [Recorded([1], True), Recorded(None, True)], "what start_many gives")
    same(await bench.checkpointer.load(noted), {STARTED: {"n": 1}, INPUT: [1]}, "load")
    same(await bench.checkpointer.load(plain), {INPUT: None}, "load without a note")
    woken = [(await bench.take()).workflow for _ in starts]
    same(sorted(woken), sorted((noted, plain)), "what is delivered")
    same(list(await bench.as_a(Starter).start_many([])), [], "what an empty call gives")


@shows("STA-ATOMIC", of=Starter)
async def a_bad_start_stops_all(bench: Bench) -> None:
    """A start that is invalid or cannot be encoded leaves those before it unmade."""
    good, other = Start(bench.workflow()), bench.workflow()
    refusals: list[tuple[Start, type[Exception]]] = [
        (Start(other, unencodable(bench)), NotEncodable),
        (Start(other, note=unencodable(bench)), NotEncodable),
        (Start(""), ValueError),
        (Start(other, delay=-LONG), ValueError),
        (Start(other, ahead=-LONG), ValueError),
        (Start(other, queue="a\0"), ValueError),
        (Start(other, tags={"": "x"}), ValueError),
    ]
    for bad, error in refusals:
        await raises(bench.as_a(Starter).start_many([good, bad]), error, f"start_many with {bad}")
    same(await bench.checkpointer.load(good.workflow), {}, "load after refused calls")
    await bench.nothing_due("refused calls start nothing")


@shows("STA-ATOMIC", of=Starter)
async def it_wakes_a_workflow_that_was_taken_before(bench: Bench) -> None:
    """A start wakes a workflow that has run for an earlier message, and paused without input."""
    workflow = bench.workflow()
    await bench.durable.deliver(workflow, "early")
    turn = await bench.turn(workflow)
    await start(bench, Start(workflow, 1))
    await bench.no_turn("a pass holds the workflow")
    await bench.durable.pause(turn, None)
    await bench.turn(workflow)


@shows("STA-ATOMIC", "joined", when=joins, of=Starter)
async def in_the_transaction_of_the_application(bench: Bench) -> None:
    """A joined client's starts are there after the commit, and leave nothing after a rollback."""
    kept, sent, undone = (Start(bench.workflow(), 1, note=2) for _ in range(3))
    async with bench.harness.application(bench.at) as application:
        await bench.as_a(Starter, application.client).start_many([undone])
        await application.rollback()
    async with bench.harness.application(bench.at) as application:
        client = bench.as_a(Starter, application.client)
        await client.start_many([kept])
        entry = await client.deliver_or_start(sent, 3, once="id")
        await application.commit()
    load = bench.checkpointer.load
    same(await load(undone.workflow), {}, "load after a rollback")
    same(await load(kept.workflow), {STARTED: 2, INPUT: 1}, "load after the commit")
    promised = {STARTED: 2, INPUT: 1, LIFE: first_life("id"), entry.key: 3}
    same(await load(sent.workflow), promised, "load after the commit")
    woken = [(await bench.take()).workflow for _ in range(2)]
    same(sorted(woken), sorted((kept.workflow, sent.workflow)), "what is delivered")


@shows("STA-ONCE", of=Starter)
async def a_second_start_changes_nothing(bench: Bench) -> None:
    """A second start adds no note, does not end the delay, and returns the first input."""
    workflow = bench.workflow()
    starts = [Start(workflow, 1, delay=LONG), Start(workflow, 2, note=1), Start(workflow, 1)]
    recorded = await answers(bench.as_a(Starter).start_many(starts), "start_many")
    promised = [Recorded(1, True), Recorded(1, False), Recorded(1, True)]
    same(list(recorded), promised, "what one id gives three times in one call")
    same(await start(bench, starts[1]), Recorded(1, False), "what a later call gives")
    same(await bench.checkpointer.load(workflow), {INPUT: 1}, "load")
    await bench.nothing_due("a second start does not end the delay")


@shows("STA-ONCE", of=Starter)
async def a_supplied_input_is_woken_once(bench: Bench) -> None:
    """A start may wake a workflow whose input was supplied, but only once, and with that input."""
    workflow = bench.workflow()
    await bench.checkpointer.supply(workflow, INPUT, 1)
    recorded = await start(bench, Start(workflow, 2))
    turns = await answers(bench.durable.begin(NOW, LONG), "begin")
    if not turns:
        raise NotApplicable("a start does not wake a supplied input, which STA-ONCE recommends")
    same(recorded, Recorded(1, False), "what the start gives")
    same(await bench.checkpointer.load(workflow), {INPUT: 1}, "load")
    await bench.durable.pause(turns[0], None)
    await start(bench, Start(workflow, 2))
    await bench.nothing_due("a start does not wake a workflow that has run")


@shows("STA-ONCE", of=Starter)
async def a_start_with_options_wakes_no_supplied_input(bench: Bench) -> None:
    """A start with options does not wake a supplied input, or the options would be lost."""
    workflow = bench.workflow()
    await bench.checkpointer.supply(workflow, INPUT, 1)
    for one in (
        Start(workflow, delay=LONG),
        Start(workflow, ahead=LONG),
        Start(workflow, tags={"a": "1"}),
        Start(workflow, note="note"),
    ):
        same(await start(bench, one), Recorded(1, False), "what the start gives")
        await bench.nothing_due(f"{one} changes nothing")
    same(await bench.checkpointer.load(workflow), {INPUT: 1}, "load")


@shows("STA-ONCE", of=Starter)
async def it_ends_no_wait_but_that_for_the_input(bench: Bench) -> None:
    """A start may wake a workflow that waits for its input, but no other waiting workflow."""
    for key in ("approval", INPUT):
        workflow = bench.workflow()
        await bench.scheduler.make_due(workflow)
        await bench.durable.pause(
            await bench.turn(workflow), None, waiting=[Wait("value", key, None)]
        )
        await bench.checkpointer.supply(workflow, INPUT, 1)
        same(await start(bench, Start(workflow, 2)), Recorded(1, False), "what the start gives")
        if key != INPUT:
            await bench.nothing_due("a start does not wake a workflow that waits for a signal")


@shows("STA-ONCE", of=Starter)
async def one_of_many_is_first(bench: Bench) -> None:
    """Calls that start the same ids in opposite orders all end, and agree on each input."""
    ids = [bench.workflow() for _ in range(10)]
    stores = [bench.as_a(Starter, await bench.open()) for _ in range(4)]
    orders = [ids if number % 2 else ids[::-1] for number in range(4)]
    calls = [
        store.start_many([Start(workflow, number) for workflow in order])
        for number, (store, order) in enumerate(zip(stores, orders, strict=True))
    ]
    replies = await answers(together(*calls), "start_many")
    for workflow in ids:
        seen = [reply[order.index(workflow)] for reply, order in zip(replies, orders, strict=True)]
        same(firsts(seen), 1, "how many starts of one id were first")


@shows("STA-QUEUE", "queues", of=Starter)
async def it_runs_and_is_woken_there(bench: Bench) -> None:
    """Only the named queue delivers it, at the start and after a message from another queue."""
    queue, workflow = f"other-{bench.at.queue}", bench.workflow()
    there = await bench.open(queue=queue)
    await start(bench, Start(workflow, queue=queue))
    await bench.durable.deliver(workflow, "before its first pass")
    await bench.no_turn("it was started in another queue")
    turns = await answers(there.begin(EVENTUALLY, LONG), "begin in the named queue")
    same([turn.holder.workflow for turn in turns], [workflow], "what the named queue delivers")
    await there.pause(turns[0], None)
    await send(bench, Start(workflow), "after its first pass")
    await bench.no_turn("it has paused in another queue")
    await bench.take(workflow, by=there.scheduler)


@shows("STA-DELAY", of=Starter)
async def not_before_and_then_by_itself(bench: Bench) -> None:
    """A delayed start waits, also an urgent one, and needs nobody to make it due."""
    await start(bench, Start(bench.workflow(), delay=LONG))
    await start(bench, Start(bench.workflow(), delay=LONG, ahead=LONG * 2))
    await bench.no_turn("the delay is not over")
    soon = bench.workflow()
    await start(bench, Start(soon, delay=MOMENT))
    await bench.elapse(MOMENT)
    await bench.turn(soon)


async def turn_among_first(bench: Bench, workflow: str, after: str) -> Turn:
    """Checks that a workflow overtakes the backlog, which is put back afterwards."""
    taken = list[Turn]()
    while len(taken) <= TOLERANCE:
        turns = await answers(bench.durable.begin(EVENTUALLY, LONG, limit=20), "begin", times=6)
        holds(bool(turns), "begin gives turns while many are due", turns)
        taken += turns
        if found := next((turn for turn in turns if turn.holder.workflow == workflow), None):
            await together(*(bench.durable.hand_back(one, NOW) for one in taken if one != found))
            return found
    raise Broken(f"an urgent workflow overtakes {after}", f"{len(taken)} others came first")


@shows("STA-AHEAD", of=Starter)
async def every_wakeup_overtakes(bench: Bench) -> None:
    """An urgent workflow overtakes a backlog after a delay, a value, a message, a timer and a
    restart.
    """
    backlog = [Start(bench.workflow()) for _ in range(TOLERANCE + 64)]
    await in_batches(bench.as_a(Starter).start_many, backlog)
    durable, urgent = bench.durable, bench.workflow("urgent")
    await start(bench, Start(urgent, ahead=LONG, delay=MOMENT))
    await bench.elapse(MOMENT)
    await durable.pause(await turn_among_first(bench, urgent, "after its delay"), None)
    await durable.arrive(urgent, "answer", 1)
    await durable.pause(await turn_among_first(bench, urgent, "after a value"), None)
    await durable.deliver(urgent, 1)
    turn = await turn_among_first(bench, urgent, "after a message")
    await durable.pause(turn, await bench.scheduler.now() + MOMENT)
    await bench.elapse(MOMENT)
    await durable.restart(await turn_among_first(bench, urgent, "after a timer"), 1)
    turn = await turn_among_first(bench, urgent, "after a restart")
    await durable.arrive(urgent, "meanwhile", 1)
    await durable.pause(turn, None)
    await turn_among_first(bench, urgent, "after a value that came during a pass")


@shows("STA-AHEAD", of=Starter)
async def a_timer_is_not_brought_forward(bench: Bench) -> None:
    """An urgent workflow sleeps as long as any other."""
    urgent = bench.workflow()
    await start(bench, Start(urgent, ahead=LONG * 2))
    await bench.durable.pause(await bench.turn(urgent), await bench.scheduler.now() + LONG)
    await bench.no_turn("an urgent workflow sleeps for an hour")


@shows("STA-PRIORITIZE", of=Prioritizer)
async def a_priority_can_be_given_later(bench: Bench) -> None:
    """A workflow that gets one during a pass overtakes a backlog after a timer and a restart."""
    store, durable, urgent = bench.as_a(Prioritizer), bench.durable, bench.workflow("urgent")
    await start(bench, Start(urgent))
    turn = await bench.turn(urgent)
    backlog = [Start(bench.workflow()) for _ in range(TOLERANCE + 64)]
    await in_batches(bench.as_a(Starter).start_many, backlog)
    await answers(store.prioritize(urgent, LONG), "prioritize")
    await durable.pause(turn, await bench.scheduler.now() + MOMENT)
    await bench.elapse(MOMENT)
    await durable.restart(await turn_among_first(bench, urgent, "after a timer"), 1)
    await turn_among_first(bench, urgent, "after a restart")


@shows("STA-PRIORITIZE", of=Prioritizer)
async def a_priority_can_be_removed(bench: Bench) -> None:
    """After `prioritize` with zero, the next wakeup is behind a backlog. It wakes nothing."""
    store, former = bench.as_a(Prioritizer), bench.workflow("former")
    await start(bench, Start(former, ahead=LONG))
    await bench.durable.pause(await bench.turn(former), None)
    await answers(store.prioritize(former, timedelta(0)), "prioritize")
    await answers(store.prioritize(unknown := bench.workflow(), LONG), "prioritize")
    await bench.no_turn("prioritize wakes nothing")
    same(await bench.checkpointer.load(unknown), {}, "the records of an unknown workflow")
    backlog = [Start(bench.workflow()) for _ in range(TOLERANCE + 64)]
    await in_batches(bench.as_a(Starter).start_many, backlog)
    await bench.elapse(MOMENT)
    await bench.durable.deliver(former, 1)
    turns = await answers(bench.durable.begin(EVENTUALLY, LONG, limit=32), "begin")
    taken = [turn.holder.workflow for turn in turns]
    holds(former not in taken, "a workflow without a priority waits behind a backlog", taken)


@shows("STA-NOTE", of=Starter)
async def a_restart_keeps_it(bench: Bench) -> None:
    """A restart keeps the note of the start, with its original time."""
    workflow = bench.workflow()
    await start(bench, Start(workflow, 1, note={"n": 1}))
    before = (await bench.checkpointer.history(workflow))[STARTED]
    await bench.elapse(timedelta(milliseconds=2))
    await bench.durable.restart(await bench.turn(workflow), 2)
    after = await bench.checkpointer.history(workflow)
    same(after.get(STARTED), before, "the note after a restart")


@shows("STA-DELIVER", of=Starter)
async def it_starts_once_and_then_delivers(bench: Bench) -> None:
    """The first message comes after the input and waits for the delay; the second only wakes."""
    workflow = bench.workflow()
    first = await send(bench, Start(workflow, 1, delay=LONG, note="n"), "a", "id")
    await bench.nothing_due("the message that starts a workflow does not end its delay")
    second = await send(bench, Start(workflow, 2, note="other"), "b")
    promised = {STARTED: "n", INPUT: 1, LIFE: first_life("id"), first.key: "a", second.key: "b"}
    same(await bench.checkpointer.load(workflow), promised, "load")
    await bench.durable.fail(await bench.turn(workflow), "broken", None)
    refused = bench.as_a(Starter).deliver_or_start(Start(workflow), "c")
    await raises(refused, NotAsked, "deliver_or_start to a failed workflow")
    same(await bench.checkpointer.load(workflow), promised, "load after the refusal")


@shows("STA-DELIVER", of=Starter)
async def only_a_repeat_gets_the_life_of_a_deleted_run(bench: Bench) -> None:
    """After a delete, only a message with the same `once` gets the old run's `life:` again."""
    one = Start(bench.workflow())
    lives: list[object] = []
    for once in ("a", "b", "a", None, None):
        await send(bench, one, "message", once)
        lives.append((await bench.checkpointer.load(one.workflow)).get(LIFE))
        await bench.durable.delete(one.workflow)
    same(lives[:3], [first_life(once) for once in "aba"], "the lives of messages with `once`")
    holds(all(isinstance(life, int) and life < 0 for life in lives), "negative lives", lives)
    same(len(set(lives)), 4, "how many lives five messages have begun, of which one is a repeat")


@shows("STA-DELIVER", of=Starter)
async def a_workflow_with_records_gets_no_life(bench: Bench) -> None:
    """A workflow that has records gets no `life:`, as it may have used its idempotency keys."""
    workflow = bench.workflow()
    await bench.checkpointer.supply(workflow, "step", 1)
    entry = await send(bench, Start(workflow, 2), "a")
    same(await bench.checkpointer.load(workflow), {"step": 1, INPUT: 2, entry.key: "a"}, "load")


@shows("STA-REPEAT", "clock", of=Starter)
async def for_seven_days(bench: Bench) -> None:
    """A repeat starts nothing, although a new run has begun every day."""
    one = Start(bench.workflow())
    entry = await send(bench, one, "a", "id")
    for day in range(8):
        await bench.durable.finish(await bench.turn(one.workflow), "done")
        await send(bench, one, "b")
        same(await send(bench, one, "a", "id"), entry, f"what a repeat gives on day {day}")
        await bench.elapse(ALMOST_A_DAY)


@shows("STA-REPEAT", of=Starter)
async def a_message_of_an_earlier_run_starts_nothing(bench: Bench) -> None:
    """A resent message starts no run, even after later runs have finished. A new id does."""
    one = Start(bench.workflow())
    entry = await send(bench, one, "a", "id")
    await bench.durable.finish(await bench.turn(one.workflow), "first")
    await send(bench, one, "b")
    await bench.durable.finish(await bench.turn(one.workflow), "second")
    await send(bench, one, "c", "another id")
    await bench.durable.finish(await bench.turn(one.workflow), "third")
    async with unchanged(bench, one.workflow, "a repeat"):
        same(await send(bench, one, "a", "id"), entry, "what a repeat gives")


@shows("STA-AGAIN", of=Starter)
async def a_finished_workflow_begins_anew(bench: Bench) -> None:
    """A message to a finished workflow begins a run with only new records, and no result."""
    workflow = bench.workflow()
    old = await send(bench, Start(workflow, 1, note="old"), "a")
    turn = await bench.turn(workflow)
    await bench.checkpointer.record(turn.holder, "step", 1)
    await bench.durable.finish(turn, "done")
    holder = await bench.claim(workflow)
    new = await send(bench, Start(workflow, 2), "b")
    records = await bench.checkpointer.load(workflow)
    life = records.pop(LIFE, None)
    holds(isinstance(life, int) and life > holder.token, f"a run id above {holder.token}", life)
    same(records, {INPUT: 2, new.key: "b"}, "the records of the new run")
    holds(new.key > old.key, f"an inbox key above {old.key}", new.key)
    same(await bench.durable.result(workflow), None, "the result of the new run")
    await fenced(bench.checkpointer.record(holder, "late", 1), "a record by a pass of the old run")
    await bench.durable.finish(await bench.turn(workflow), "done again")


@shows("STA-AGAIN", "queues", of=Starter)
async def the_new_run_is_due_only_in_its_own_queue(bench: Bench) -> None:
    """A late arrival for the finished run does not wake the new one in the old queue."""
    turn = await begun(bench)
    workflow = turn.holder.workflow
    await bench.durable.finish(turn, "done")
    await bench.durable.arrive(workflow, "late", 1)
    await send(bench, Start(workflow, queue=f"{bench.at.queue}-other"), "a")
    same(await bench.durable.begin(NOW, LONG), [], "the turns in the old queue")


@shows("STA-AGAIN", of=Starter)
async def concurrent_senders_share_one_new_run(bench: Bench) -> None:
    """Every message is in the inbox, after one input."""
    turn = await begun(bench)
    workflow = turn.holder.workflow
    await bench.durable.finish(turn, "done")
    stores = [bench.as_a(Starter, await bench.open()) for _ in range(4)]
    calls = [stores[n % 4].deliver_or_start(Start(workflow, 2), n) for n in range(12)]
    entries = await answers(together(*calls), "deliver_or_start")
    records = await bench.checkpointer.load(workflow)
    same([records.get(entry.key) for entry in entries], list(range(12)), "the messages")


@shows("STA-ENDING", of=Starter)
async def it_stops_a_pass_that_is_ending(bench: Bench) -> None:
    """A message stops a pass that has noted that it is ending, but the next pass can finish."""
    one = Start(bench.workflow())
    await send(bench, one, "a")
    turn = await bench.turn(one.workflow)
    await bench.checkpointer.record(turn.holder, f"{ENDING}{turn.holder.token}", None)
    await send(bench, one, "b")
    await fenced(bench.durable.finish(turn, "done"), "finish by the pass that was ending")
    await bench.durable.hand_back(turn, NOW)
    turn = await bench.turn(one.workflow)
    await send(bench, one, "c")
    await answers(bench.durable.finish(turn, "done"), "finish by the next pass")


@shows("STA-REPEAT", of=Starter)
async def also_after_the_end_and_in_the_next_run(bench: Bench) -> None:
    """A repeat adds no message and begins no run."""
    one = Start(bench.workflow(), 1)
    entry = await send(bench, one, "a", "id")
    same(await send(bench, one, "a", "id"), entry, "what a repeat gives")
    await bench.durable.finish(await bench.turn(one.workflow), "done")
    for when in ("after the end", "in the next run"):
        before = await bench.checkpointer.load(one.workflow)
        same(await send(bench, one, "a", "id"), entry, f"what a repeat gives {when}")
        same(await bench.checkpointer.load(one.workflow), before, f"load after a repeat {when}")
        await send(bench, one, "b")


@shows("STA-REPEAT", "wire", of=Starter)
async def after_a_lost_reply(bench: Bench) -> None:
    """The store's own repeat of a call without `once` adds no second message."""
    await lose_each_reply(bench, writes_named(bench, "deliver_or_start"))


@shows("STA-NEW", of=StartReporter)
async def true_only_for_the_first(bench: Bench) -> None:
    """A start is made and reported as new, and a repeat is not, whatever its input."""
    store = bench.as_a(StartReporter)
    workflow = bench.workflow()
    starts = [Start(workflow, value, note="first") for value in (1, 1, 2)]
    reported = [await answers(store.start_if_new(one), "start_if_new") for one in starts]
    same(reported, [True, False, False], "which of three starts was new")
    same(await bench.checkpointer.load(workflow), {STARTED: "first", INPUT: 1}, "load")
    await bench.durable.finish(await bench.turn(workflow), None)
    same(await store.start_if_new(starts[0]), False, "whether a finished workflow is new")
    await bench.nothing_due("a repeat wakes nothing")


@shows("STA-NEW", of=StartReporter)
async def one_of_concurrent_starts(bench: Bench) -> None:
    """Of equal starts through several instances, exactly one is new."""
    stores = [bench.as_a(StartReporter, await bench.open()) for _ in range(3)]
    one = Start(bench.workflow(), 1)
    calls = [store.start_if_new(one) for store in stores * 3]
    reported = await answers(together(*calls), "start_if_new")
    same(reported.count(True), 1, "how many of nine starts were new")
