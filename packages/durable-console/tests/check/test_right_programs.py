"""Right programs that resemble a mistake. Each finishes on a worker, and gets no finding."""

import runpy
from datetime import timedelta

import pytest

from checked_shop import codes, write_shop
from durable_conformance.testing import ManualClock, MemoryDurable
from durable_core import Finished, Retry
from durable_flow.runtime import Worker

SIGNS_OFF = """
        async def remind():
            try:
                await run.sleep("reminder", 100 * DAY)
            except asyncio.CancelledError:
                await run.step("sign off", ship)
                raise
"""
PROGRAMS = {
    "a duration is only logged": """
        began = time.monotonic()
        await run.step("ship", ship)
        if time.monotonic() - began > 5:
            sys.stderr.write("slow")
    """,
    "a variable gets a fresh time for each step": """
        now = time.time()
        await run.step("first", quote, now)
        now = time.time()
        await run.step("second", quote, now)
    """,
    "only one branch uses a value": """
        token = uuid.uuid4()
        now = time.time()
        if items:
            await run.step("book", book, (token, now))
        else:
            await run.step("quote", quote, (token, now))
    """,
    "a child has a random key": 'await run.child("inspect", inspection, str(uuid.uuid4()))',
    "a sleep has jitter": 'await run.sleep("pause", DAY * random.random())',
    "the clock is a fallback": """
        def is_late(now=None):
            if now is None:
                now = time.time()
            return now > 5
        def stamp(now=None):
            return now or time.time()
        if is_late(7) and stamp(7):
            await run.step("ship", ship)
    """,
    "a step takes the run through a wrapper": """
        async def look(run: Run, path: str) -> bool:
            return os.path.exists(path)
        async def call(function, *arguments):
            return await run.step(function.__name__, function, *arguments)
        await call(look, run, upload)
    """,
    "a set has integers": """
        numbers: list[int] = [len(item) for item in items]
        for number in set(numbers):
            await run.step(f"quote {number}", quote, number)
    """,
    "a set is sorted on the path that uses it": """
        names = sorted(items)
        if not names:
            names = set(items)
        else:
            await run.each("quote", quote, names[:2])
    """,
    "a set gives parallel steps their names": """
        await asyncio.gather(*(run.step(item, quote, item) for item in set(items[:2])))
    """,
    "a set is searched": """
        for item in set(items):
            if item.endswith("7"):
                is_found = True
                break
        await run.step("quote", quote, is_found)
    """,
    "a set has one item": """
        kinds = {item[0] for item in items}
        if len(kinds) == 1:
            await run.step("quote", quote, kinds.pop())
    """,
    "asyncio.wait has one task, which has ended": """
        early = asyncio.create_task(run.step("quote", quote, "van"))
        await run.sleep("think", DAY)
        done, _ = await asyncio.wait([early])
        await run.step("book", book, done.pop().result())
    """,
    "a race that begins with its tasks has one winner": """
        tasks = [asyncio.create_task(run.step(item, quote, item)) for item in "abc"]
        done, pending = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
        await run.step("book", book, done.pop().result())
        await asyncio.gather(*pending, run.sleep("pause", DAY))
        assert not done
    """,
    "the result of a race is dropped": """
        tasks = [asyncio.create_task(run.step(item, quote, item)) for item in "ab"]
        done, _ = await asyncio.wait(tasks)
        done.pop().result()
    """,
    "as_completed gets tasks": """
        async def ask(item: str) -> str:
            return await run.step(item, quote, item)
        for offer in asyncio.as_completed([asyncio.create_task(ask(item)) for item in items]):
            await offer
    """,
    "as_completed gets calls of the run": """
        for offer in asyncio.as_completed([run.step(item, quote, item) for item in items]):
            await offer
    """,
    "as_completed is in a step": """
        async def fastest() -> list[str]:
            return [await one for one in asyncio.as_completed([quote(1), quote(2)])]
        await run.step("fastest", fastest)
    """,
    "a step declares its type with returns": """
        async def price(): return 1
        await run.step("price", price, returns=int)
    """,
    "a factory makes the step": """
        def carrier(): return ship
        await run.step("ship", carrier())
    """,
    "a loop makes its call for one item": """
        for item in items:
            if item != "item 3":
                continue
            await run.step("ship", ship)
    """,
    "branches share a name": """
        if items:
            await run.step("end", ship)
        else:
            await run.step("end", refund)
    """,
    "a wait is repeated after its timeout": """
        for _ in range(2):
            await run.awaiting("paid", bool, timeout=DAY, default=False)
    """,
    "a wait is repeated after its task was cancelled": """
        async def wait(): await run.awaiting("paid", bool)
        for day in range(2):
            task = asyncio.create_task(wait())
            await run.sleep(f"day {day}", DAY)
            task.cancel()
            await asyncio.gather(task, return_exceptions=True)
    """,
    "a call is awaited later": """
        shipping = run.step("ship", ship)
        if shipping is not None:
            await shipping
    """,
    "the caller raises the outcomes": """
        async def outcomes():
            return await asyncio.gather(run.step("ship", ship), return_exceptions=True)
        for outcome in await outcomes():
            if isinstance(outcome, Cancelled | Exception):
                raise outcome
    """,
    "a gather is in a shield or a cleanup": """
        async def all_of(name):
            await asyncio.gather(run.step(name, ship), return_exceptions=True)
        async def tidy():
            await all_of("tidy")
        try:
            await asyncio.shield(all_of("work"))
        finally:
            await tidy()
    """,
    "an exception is logged before the result raises it": """
        task = asyncio.create_task(run.step("ship", ship))
        await asyncio.wait([task])
        print(task.exception())
        task.result()
    """,
    "sys.exception is no task": "print(sys.exception())",
    "a handler serves task.cancel": f"""{SIGNS_OFF}
        async with asyncio.TaskGroup() as group:
            task = group.create_task(remind())
            await run.sleep("work", DAY)
            task.cancel()
    """,
    "a handler serves the caller's timeout": f"""{SIGNS_OFF}
        try:
            async with asyncio.timeout(3600):
                await remind()
        except TimeoutError:
            pass
    """,
    "a handler serves wait_for": f"""{SIGNS_OFF}
        try:
            await asyncio.wait_for(remind(), 3600)
        except TimeoutError:
            pass
    """,
    "a handler serves the timeout around it": """
        async with asyncio.timeout(3600):
            try:
                await run.awaiting("paid", bool)
            except asyncio.CancelledError:
                await run.step("refund", refund)
    """,
    "a handler awaits the task that was cancelled": """
        task = asyncio.create_task(run.awaiting("paid", bool))
        try:
            await run.sleep("work", DAY)
            task.cancel()
            await task
        except asyncio.CancelledError:
            await run.step("refund", refund)
    """,
    "a handler gathers the tasks that were cancelled": """
        task = asyncio.create_task(run.awaiting("paid", bool))
        await run.sleep("work", DAY)
        task.cancel()
        try:
            await asyncio.gather(task)
        except asyncio.CancelledError:
            await run.step("refund", refund)
    """,
    "an outer handler cleans up after cancel": """
        try:
            try:
                await run.sleep("work", DAY)
            except asyncio.CancelledError:
                await run.step("refund", refund)
                raise
        except Cancelled:
            await run.step("refund", refund)
            raise
    """,
    "cancel is meant to skip a handler": """
        try:
            await run.sleep("work", DAY)
        except Cancelled:
            raise
        except asyncio.CancelledError:
            await run.step("refund", refund)
    """,
    "a retry policy may be absent": """
        async def attempt(retry: Retry | None = None):
            try:
                await run.step("reserve", reserve, retry=retry)
            except SoldOut:
                await run.step("refund", refund)
        await attempt()
    """,
    "a handler is for GiveUp or for other code": """
        try:
            await run.step("ship", ship, retry=ONCE)
        except GiveUp:
            pass
        try:
            int(await run.step("quote", quote, "van", retry=ONCE))
        except ValueError:
            pass
    """,
    "the whole branch with its cleanup is shielded": """
        async def rent():
            try:
                await run.step("ship", ship)
            finally:
                await run.child("inspect", inspection, 1)
        await asyncio.shield(rent())
    """,
    "a handler is for the step before a group": """
        try:
            await run.step("reserve", reserve, retry=ONCE)
            async with asyncio.TaskGroup() as group:
                group.create_task(run.step("ship", ship))
        except StepFailed:
            await run.step("refund", refund)
    """,
    "a helper sleeps with jitter": """
        async def pause(name, s): await run.sleep(name, timedelta(seconds=s))
        j = random.random()
        await pause("a", j)
        await pause("b", j)
    """,
    "helpers only log a random id": """
        async def part(name, trace):
            print(trace)
            await run.step(name, ship)
        trace = uuid.uuid4()
        await part("a", trace)
        await part("b", trace)
    """,
    "a helper only logs a duration": """
        async def finish(began):
            await run.step("b", ship)
            print(time.time() - began)
        began = time.time()
        await run.step("ship", ship)
        await finish(began)
    """,
    "another item of a dict decides": """
        state = {"at": time.time(), "items": items}
        if state["items"]: await run.step("ship", ship)
        print(state)
    """,
    "another item of a dict names a step": """
        ctx = {"trace": str(uuid.uuid4()), "item": "van"}
        await run.step(ctx.get("item"), quote, ctx["item"])
        await run.step("b", quote, ctx["item"])
    """,
    "a helper stamps an event": """
        def event(k): return {"kind": k, "at": time.time()}
        e = event("a")
        await run.step(e["kind"], quote, e)
    """,
    "the caller only logs a duration": """
        async def timed():
            began = time.monotonic()
            await run.step("ship", ship)
            return time.monotonic() - began
        print(await timed())
    """,
    "deadlines have jitter": """
        j = timedelta(seconds=random.random())
        await run.child("a", inspection, 1, deadline=DAY*9+j)
        await run.child("b", inspection, 2, deadline=DAY*9+j)
    """,
    "the workflow returns an item of a set": """
        for k in {"a", "b"}:
            if k not in "ab":
                return f"missing {k}"
        await run.step("ship", ship)
    """,
    "a set gives steps in turn their names": """
        for k in set(items[:3]):
            await run.step(k, quote, k)
    """,
    "a comprehension makes a set of integers": """
        for n in {int(i[5:]) for i in items}:
            await run.step(f"q{n}", quote, n)
    """,
    "a sample of a set is only logged": """
        print(f"{list(set(items))[:3]}")
        sample = list(set(items))[:3]
        print(sample)
    """,
    "a set is searched for an equal item": """
        for i in set(items):
            if i == "item 3":
                found = i
                break
        await run.step("q", quote, found)
    """,
    "the outcomes of cancelled tasks go to an underscore": """
        ts = [asyncio.create_task(run.step(i, quote, i)) for i in "ab"]
        for t in ts: t.cancel()
        _ = await asyncio.gather(*ts, return_exceptions=True)
    """,
    "any other outcome is raised": """
        for r in await asyncio.gather(run.step("ship", ship), return_exceptions=True):
            if isinstance(r, StepFailed): print(r)
            elif r is not None: raise r
    """,
    "result follows a gather": """
        ts = [asyncio.create_task(run.step(i, quote, i)) for i in "ab"]
        await asyncio.gather(*ts, return_exceptions=True)
        print([t.result() for t in ts])
    """,
    "a plain gather follows a gather": """
        ts = [asyncio.create_task(run.step(i, quote, i)) for i in "ab"]
        await asyncio.gather(*ts, return_exceptions=True)
        await asyncio.gather(*ts)
    """,
    "result raises any other exception": """
        t = asyncio.create_task(run.step("ship", ship))
        await asyncio.wait([t])
        if isinstance(t.exception(), StepFailed): print("no")
        else: t.result()
    """,
    "an exception is logged before await raises it": """
        t = asyncio.create_task(run.step("ship", ship))
        await asyncio.wait([t])
        print(t.exception())
        await t
    """,
    "the application has a method named exception": """
        class Outcome:
            def exception(self): return None
        print(Outcome().exception())
    """,
    "a helper raises the exception again": """
        def again(): raise
        try: await run.step("ship", ship)
        except BaseException:
            again()
    """,
    "a future passes the exception on": """
        f = asyncio.get_running_loop().create_future()
        try: f.set_result(await run.step("ship", ship))
        except BaseException as e: f.set_exception(e)
        await f
    """,
    "a handler is for an argument": """
        try: await run.step("q", quote, items.name, retry=ONCE)
        except AttributeError: pass
    """,
    "a handler is for an option": """
        P = {}
        try: await run.step("q", quote, 1, retry=ONCE, timeout=P["a"])
        except KeyError: pass
    """,
    "only one branch sets a retry policy": """
        r = None
        if not items: r = ONCE
        try: await run.step("r", reserve, retry=r)
        except SoldOut: pass
    """,
    "a function may return no retry policy": """
        def policy() -> Retry | None: return None
        try: await run.step("r", reserve, retry=policy())
        except SoldOut: pass
    """,
    "a handler around a group only raises": """
        try:
            async with asyncio.TaskGroup() as g: g.create_task(run.step("ship", ship))
        except Cancelled:
            raise
        except Exception: pass
    """,
    "a cleanup either sleeps or works": """
        try: await run.step("ship", ship)
        finally:
            if items: await run.sleep("s", DAY)
            else: await run.step("r", refund)
    """,
}


@pytest.mark.parametrize("name", PROGRAMS)
def test_a_right_program_gets_no_finding(tmp_path, name):
    assert codes(write_shop(tmp_path, PROGRAMS[name])) == []


@pytest.mark.parametrize("name", PROGRAMS)
async def test_twin_finishes_on_a_worker(tmp_path, name):
    clock = ManualClock()
    store = MemoryDurable(clock=clock)
    shop = runpy.run_path(str(write_shop(tmp_path, PROGRAMS[name])))
    await shop["order"].start(store, 1)
    for _ in range(4):
        await Worker(store, retry=Retry(attempts=1)).settle([shop["order"], shop["inspection"]])
        clock.advance(timedelta(days=2))
    assert await shop["order"].result(store, 1) == Finished(None)
