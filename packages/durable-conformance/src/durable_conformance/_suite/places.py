"""Places: concurrency and rate limits across all processes."""

from datetime import timedelta

from durable_conformance._suite._common import begun, lists, superseded, together
from durable_conformance._support.case import shows
from durable_conformance._support.context import LONG, Bench
from durable_conformance._support.expect import answers, fenced, holds, same
from durable_core.contract import Pass, Places


async def taken(
    bench: Bench, holder: Pass, name: str, promised: bool, when: str, *, most: int = 1
) -> None:
    """Checks that a pass gets a slot, or gets none."""
    answer = await answers(bench.places.enter(holder, name, "s", most=most), f"enter {when}")
    if promised:
        holds(answer is None, f"there is a slot {when}", answer)
    else:
        holds(
            answer is not None and answer > timedelta(0),
            f"there is no slot {when}, and it says for how long",
            answer,
        )


@shows("PLC-MOST", "places")
async def never_more_than_most(bench: Bench) -> None:
    """Of many concurrent requests through several instances, exactly `most` get a slot; other names
    are not counted.
    """
    holders = [await bench.claim(bench.workflow()) for _ in range(12)]
    instances = [(await bench.open()).checkpointer for _ in range(4)]
    for most in (1, 5):
        name = f"at most {most}"
        calls = [(instances[number % 4], holder) for number, holder in enumerate(holders)]
        entered = await answers(
            together(
                *(
                    by.enter(holder, name, "s", most=most)
                    for by, holder in calls
                    if isinstance(by, Places)
                )
            ),
            "enter",
        )
        same(
            sum(answer is None for answer in entered),
            most,
            f"how many of {len(holders)} got one of {most} slots",
        )


@shows("PLC-MOST", "places")
async def each_is_held_to_its_own_limit(bench: Bench) -> None:
    """Where two are taken, there is a slot for a caller that allows three, and none for one that
    allows two.
    """
    one, two, three = [await bench.claim(bench.workflow()) for _ in range(3)]
    for holder in (one, two):
        await taken(bench, holder, "name", True, "for the first two of two", most=2)
    await taken(bench, three, "name", False, "for a third of two", most=2)
    await taken(bench, three, "name", True, "for a third of three", most=3)


@shows("PLC-END", "places")
async def with_leave_or_with_the_claim(bench: Bench) -> None:
    """A slot is freed by its step's `leave`, a release, a discard or a restart, and no other."""
    holder = await bench.claim(bench.workflow())
    for end in ("leave", "release", "discard", "restart"):
        await taken(bench, holder, "name", True, f"before {end}")
        rival = await bench.claim(bench.workflow())
        await bench.places.leave(holder, "name", "another step")
        await bench.places.leave(holder, "another name", "s")
        await bench.places.leave(rival, "name", "s")
        await taken(bench, rival, "name", False, f"before {end}")
        if end == "leave":
            await bench.places.leave(holder, "name", "s")
        elif end == "release":
            await bench.checkpointer.release(holder)
        elif end == "discard":
            await bench.checkpointer.discard(holder.workflow)
        else:
            await bench.checkpointer.restart(holder, 1)
        await taken(bench, rival, "name", True, f"after {end}")
        await bench.places.leave(rival, "name", "s")
        holder = rival


@shows("PLC-END", "places", short=True)
async def a_dead_worker_leaves_its_place(bench: Bench) -> None:
    """When the claim expires, the slot is free; and a heartbeat that comes too late does not
    take it back.
    """
    rival, dead = await bench.claim(bench.workflow()), await bench.claim(bench.workflow())
    window = bench.window
    for window in bench.windows():
        watch = bench.stopwatch()
        dead = await bench.claim(bench.workflow(), LONG, window)
        await taken(bench, dead, "name", True, "for a live pass")
        answer = await bench.places.enter(rival, "name", "s", most=1)
        if watch() < window:
            holds(
                answer is not None and answer <= window, f"a slot is free within {window}", answer
            )
            break
        await bench.places.leave(rival, "name", "s")
    await bench.elapse(window)
    await taken(bench, rival, "name", True, "after the claim of its holder expired")
    await bench.checkpointer.extend(dead, LONG, LONG)
    await taken(bench, dead, "name", False, "for a pass whose slot went to another pass")


@shows("PLC-END", "places", short=True)
async def one_that_is_kept_ends_by_time_alone(bench: Bench) -> None:
    """A slot with `keep` ends only with its time, and not with `leave` or the end of its pass."""
    rival, keep = await bench.claim(bench.workflow()), bench.window
    for keep in bench.windows():
        watch = bench.stopwatch()
        holder = await bench.claim(bench.workflow())
        same(
            await answers(bench.places.enter(holder, "name", "s", most=1, keep=keep), "enter"),
            None,
            "what enter gives",
        )
        await bench.places.leave(holder, "name", "s")
        await bench.checkpointer.release(holder)
        await bench.durable.delete(holder.workflow)
        answer = await bench.places.enter(rival, "name", "s", most=1)
        if watch() < keep:
            holds(
                answer is not None and answer <= keep,
                f"a slot with `keep` is taken for {keep}, and no longer",
                answer,
            )
            break
        await bench.places.leave(rival, "name", "s")
    await bench.elapse(keep)
    await taken(bench, rival, "name", True, f"after {keep}")


@shows("PLC-END", "places", when=lists)
async def a_sweep_frees_no_slot(bench: Bench) -> None:
    """`sweep` frees no slot in use, not even the kept slot of a workflow that it purges."""
    running, finishing = await begun(bench), await begun(bench)
    await taken(bench, running.holder, "held", True, "at first")
    await bench.places.enter(finishing.holder, "kept", "s", most=1, keep=LONG)
    await taken(bench, finishing.holder, "ended", True, "at first")
    await bench.durable.finish(finishing, "done")
    await bench.catalog.sweep(await bench.scheduler.now() + LONG)
    rival = await bench.claim(bench.workflow())
    for name in ("held", "kept"):
        await taken(bench, rival, name, False, f"after a sweep, while it is {name}")
    await taken(bench, rival, "ended", True, "after its holder was purged")


@shows("PLC-REPEAT", "places")
async def a_step_has_one(bench: Bench) -> None:
    """A step has one slot however often it asks, and another step of the pass needs its own."""
    holder, rival = await bench.claim(bench.workflow()), await bench.claim(bench.workflow())
    for keep in (None, LONG):
        name = f"kept for {keep}"
        for _ in range(3):
            same(
                await answers(bench.places.enter(holder, name, "s", most=2, keep=keep), "enter"),
                None,
                "what a repeat gives",
            )
        same(
            await bench.places.enter(rival, name, "s", most=2, keep=keep),
            None,
            "what the second of two gets",
        )
        same(
            await bench.places.enter(holder, name, "s", most=2, keep=keep),
            None,
            "what a repeat gives when all are taken",
        )
        holds(
            await bench.places.enter(holder, name, "t", most=2, keep=keep) is not None,
            "another step gets none",
            "it got one",
        )


@shows("PLC-FULL", "places")
async def it_says_when_to_ask_again(bench: Bench) -> None:
    """A refused `enter` returns the time after which a slot is free, and takes none itself."""
    holder, rival, third = [await bench.claim(bench.workflow()) for _ in range(3)]
    short = timedelta(milliseconds=50)
    await bench.places.enter(holder, "name", "s", most=2, keep=short)
    await bench.places.enter(holder, "name", "t", most=2, keep=LONG)
    wait = await answers(
        bench.places.enter(rival, "name", "s", most=2), "enter where all are taken"
    )
    if wait is not None:
        holds(timedelta(0) < wait <= short, f"a time above zero and up to {short}", wait)
        await bench.elapse(wait)
        same(
            await bench.places.enter(third, "name", "s", most=2),
            None,
            "what the next gets after that time",
        )


@shows("PLC-FENCED", "places", short=True)
async def only_who_holds_the_workflow(bench: Bench) -> None:
    """A pass that is superseded, released or expired gets Fenced, and takes no slot."""
    old, new = await superseded(bench)
    await fenced(bench.places.enter(old, "name", "s", most=1), "enter by a superseded pass")
    await bench.checkpointer.release(new)
    await fenced(bench.places.enter(new, "name", "s", most=1), "enter by a released pass")
    lapsed = await bench.claim(bench.workflow(), LONG, bench.window)
    await bench.elapse(bench.window)
    await fenced(bench.places.enter(lapsed, "name", "s", most=1), "enter by an expired pass")
    await taken(
        bench, await bench.claim(bench.workflow()), "name", True, "after others were refused"
    )
