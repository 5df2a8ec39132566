"""Ordinary programs for core alone, and the failures and events that each has to meet."""

import asyncio
import sqlite3
from contextlib import AsyncExitStack, asynccontextmanager, closing, suppress
from contextvars import ContextVar
from dataclasses import dataclass, field
from datetime import timedelta
from decimal import Decimal

import httpx2
import pydantic

from durable_core import DetailedError, GiveUp, Retry, StepFailed

HOUR, DAY = timedelta(hours=1), timedelta(days=1)
ALWAYS = 99
THRICE = Retry(attempts=3)


@dataclass
class World:
    """Everything outside the store. `fails` says how often each action raises."""

    fails: dict[str, int]
    done: list[str] = field(default_factory=list)
    is_deployed: bool = False
    url: str = ""
    database: str = ""


world: ContextVar[World] = ContextVar("world")
alive: ContextVar[list[bool]] = ContextVar("alive")


class Away(Exception):
    def __init__(self, action: str, status: int) -> None:
        super().__init__(action)
        self.status = status


class Declined(DetailedError): ...


def act(action: str) -> str:
    if not alive.get()[0]:
        raise asyncio.CancelledError
    here = world.get()
    if here.fails.get(action, 0) > 0:
        here.fails[action] -= 1
        raise Declined("no", details={"code": 51}) if action == "card" else Away(action, 503)
    here.done.append(action)
    return action


async def do(action: str) -> str:
    await asyncio.sleep(0)
    return act(action)


PROGRAMS = {}


def program(*fails, given=None, events=()):
    """Each event is a number of hours, and `(key, value)`, `(None, message)` or "deploy"."""

    def add(function):
        PROGRAMS[function.__name__] = function, [{}, *fails], given, events
        return function

    return add


# Transactions and sagas


def reserve(data) -> object:
    if world.get().fails.get("stock"):
        raise LookupError("no stock")
    data["reserved"] = data.get("reserved", 0) + 1
    return data["reserved"]


def as_count(stored: object) -> int:
    return int(stored)


@program({"stock": ALWAYS})
async def reservation(run):
    return await run.transact("reserved", reserve, as_count)


@program({"charge": 1}, events=[(0, ("arrive", "order", ["piano"]))])
async def early_answer(run):
    await run.step("charged", do, "charge")
    return await run.awaiting("order", list[str])


@program({"ship": 1}, {"ship": ALWAYS}, {"ship": ALWAYS, "undo charge": 1}, {"stock": ALWAYS})
async def saga(run):
    finished = []
    try:
        finished.append(await run.step("charge", do, "charge"))
        await run.transact("reserved", reserve, as_count)
        finished.append("reserve")
        return await run.step("ship", do, "ship")
    except Exception:
        for name in reversed(finished):
            await run.step(f"undo {name}", do, f"undo {name}")
        raise


@program({"ship": 2}, {"ship": ALWAYS}, {"ship": ALWAYS, "refund": 1})
async def saga_with_retries(run):
    await run.step("charge", do, "charge")
    try:
        return await run.step("ship", do, "ship", retry=THRICE)
    except Exception as error:
        await run.step("refund", do, "refund", retry=THRICE)
        raise GiveUp(f"refunded after {type(error).__name__}", details={"refunded": True}) from None


@program({"bug": 1})
async def saga_with_a_bug(run):
    try:
        await run.step("charge", do, "charge")
        if "bug" in world.get().fails:
            raise KeyError("adress")
        return await run.step("ship", do, "ship")
    except Exception:
        await run.step("refund", do, "refund")
        raise


# Waits


async def approve(run):
    await run.step("ask", do, "ask")
    if await run.awaiting("approved", bool, timeout=DAY, default=False):
        return await run.step("pay", do, "pay")
    return await run.step("reject", do, "reject")


@program({"pay": 1}, events=[(5, ("approved", True))])
async def approval_in_time(run):
    return await approve(run)


@program()
async def approval_too_late(run):
    return await approve(run)


@program(events=[(30, ("approved", True))])
async def reminders(run):
    for number in range(3):
        if await run.awaiting("approved", bool, timeout=DAY, default=False):
            return number
        await run.step(f"remind {number}", do, f"remind {number}")


@program(events=[(30, ("approved", False)), (31, ("approved", True))])
async def reminders_after_a_refusal(run):
    answers = []
    while True not in answers:
        answers.append(await run.awaiting("approved", bool, timeout=DAY, default=False))
        await run.step(f"note {len(answers)}", do, f"note {len(answers)}")
    return answers


@program({"charge": 2}, {"charge": ALWAYS}, events=[(30, ("card", True))])
async def dunning(run):
    for number in range(3):
        with suppress(Away):
            return await run.step(f"charge {number}", do, "charge")
        if await run.awaiting("card", bool, timeout=DAY, default=False):
            await run.step("activate", do, f"activate {number}")
            await run.sleep("rest", HOUR)
            return "activated"
    return await run.step("suspend", do, "suspend")


@program(events=[(0, ("amount", "ten")), (0, ("amount", 10))])
async def corrected_signal(run):
    await run.sleep("begin", HOUR)
    return await run.awaiting("amount", int)


@program({"bill 1": 1})
async def subscription(run):
    began = await run.now("began")
    for month in range(2):
        await run.step(f"bill {month}", do, f"bill {month}")
        await run.sleep(f"month {month}", began + 30 * DAY * (month + 1))


@program({"b": ALWAYS}, events=[(1, (None, "a")), (1, (None, "b")), (2, (None, "c"))])
async def inbox_consumer(run):
    after, skipped = None, []
    while batch := await run.receive(f"after {after}", str, after=after, limit=1, timeout=DAY):
        for message in batch:
            try:
                await run.step(f"handle {message.key}", do, message.value)
            except Away:
                skipped.append(message.value)
            after = message.key
    return skipped


# Fan-out


@program({"b": 1}, {"b": ALWAYS})
async def fan_out(run):
    return await asyncio.gather(*(run.step(name, do, name) for name in "abc"))


@program({"a": 1, "c": 2}, {"a": ALWAYS})
async def fan_out_with_retries(run):
    calls = (run.step(name, do, name, retry=THRICE) for name in "abc")
    ended = await asyncio.gather(*calls, return_exceptions=True)
    return await run.step("report", do, f"report {[type(one).__name__ for one in ended]}")


@program({"b": 1}, {"a": ALWAYS, "b": ALWAYS})
async def fan_out_collecting(run):
    ended = await asyncio.gather(*(run.step(n, do, n) for n in "abc"), return_exceptions=True)
    return await run.step("report", do, f"report {[str(one) for one in ended]}")


@program({"hotel": 1}, {"hotel": ALWAYS, "flight": ALWAYS})
async def fan_out_in_a_saga(run):
    try:
        return await asyncio.gather(*(run.step(n, do, n) for n in ("flight", "hotel")))
    except Away as error:
        await asyncio.gather(*(run.step(f"undo {n}", do, f"undo {n}") for n in ("flight", "hotel")))
        return f"no {error}"


@program({"check": ALWAYS}, events=[(48, ("approved", True))])
async def step_beside_a_wait(run):
    try:
        return await asyncio.gather(run.awaiting("approved", bool), run.step("check", do, "check"))
    except Away:
        await run.step("withdraw", do, "withdraw")
        await run.sleep("cool off", HOUR)
        return "withdrawn"


async def book(run, name):
    await run.step(f"hold {name}", do, f"hold {name}")
    return await run.step(f"confirm {name}", do, f"confirm {name}")


@program()
async def fan_out_of_helpers(run):
    return await asyncio.gather(book(run, "a"), book(run, "b"))


@program()
async def task_group(run):
    async with asyncio.TaskGroup() as group:
        tasks = [group.create_task(run.step(name, do, name)) for name in "ab"]
    return [task.result() for task in tasks]


# Retries and handlers


@program({"card": 1}, {"send": 2}, {"send": ALWAYS})
async def declined_card(run):
    try:
        await run.step("card", do, "card", failures=(Declined,), retry=THRICE)
    except StepFailed as failed:
        await run.sleep("wait", HOUR)
        return [failed.kind, failed.details_as(dict[str, int])]
    return await run.step("send", do, "send", retry=THRICE)


@program({"ship": 1}, {"ship": ALWAYS})
async def loop_with_one_name(run):
    for _ in range(2):
        with suppress(Away):
            await run.step("pack", do, "pack")
            return await run.step("ship", do, "ship")
    await run.step("refund", do, "refund")
    await run.sleep("rest", HOUR)
    return "refunded"


@program(
    {"flight": 1},
    {"hotel": 1},
    {"flight": 1, "hotel": 1},
    {"flight": 2, "hotel": 1},
    {"flight": ALWAYS},
    {"hotel": ALWAYS},
)
async def gather_in_a_retry_loop(run):
    for _ in range(3):
        with suppress(Away):
            await asyncio.gather(*(run.step(name, do, name) for name in ("flight", "hotel")))
            break
    await run.sleep("think", HOUR)
    return await run.step("confirm", do, "confirm")


@program({"check": 1})
async def name_used_twice_after_a_failure(run):
    for call in [run.step(name, do, name) for name in ("check", "charge")]:
        with suppress(Away):
            await call
    return await run.step("charge", do, "charge")


@program({"ship": 2}, events=[(1, ("try again", True))])
async def one_approval_for_each_retry(run):
    while True:
        try:
            return await run.step("ship", do, "ship")
        except Away:
            await run.awaiting("try again", bool)


@program({"ship": ALWAYS})
async def loop_around_a_step_with_retries(run):
    for _ in range(2):
        with suppress(StepFailed):
            return await run.step("ship", do, "ship", retry=THRICE)


@program({"mail": 1, "seat": 1})
async def exception_beside_a_backoff(run):
    try:
        calls = run.step("mail", do, "mail"), run.step("seat", do, "seat", retry=THRICE)
        return await asyncio.gather(*calls)
    except Away:
        await run.sleep("wait", HOUR)
        return "gave up"


@program(events=[(30, "deploy"), (31, ("answer", "yes"))])
async def changed_default(run):
    for number in range(3):
        default = "nothing" if world.get().is_deployed else "none"
        if await run.awaiting("answer", str, timeout=DAY, default=default) == "yes":
            return number


@program({"call": 1}, {"call": ALWAYS})
async def backoff_by_hand(run):
    for attempt in range(3):
        try:
            return await run.step(f"call {attempt}", do, "call")
        except Away as error:
            if attempt == 2 or error.status != 503:
                raise
            await (run.sleep("pause", HOUR) if attempt else asyncio.sleep(0.001))


@program({"email": 1})
async def fallback(run):
    try:
        sent = await run.step("email", do, "email")
    except Away as error:
        sent = await run.step("letter", do, f"letter {error.status}")
    await run.sleep("wait", DAY)
    with suppress(Away):
        await run.step("log", do, "log")
    return sent


@program({"work": 1}, {"work": ALWAYS}, events=[(5, ("go", True))])
async def finally_with_retry(run):
    await run.step("lock", do, "lock")
    try:
        await run.awaiting("go", bool)
        return await run.step("work", do, "work", retry=THRICE)
    finally:
        await run.step("unlock", do, "unlock")


@program({"work": 1}, {"work": ALWAYS})
async def finally_without_retry(run):
    await run.step("lock", do, "lock")
    try:
        return await run.step("work", do, "work")
    finally:
        await run.step("unlock", do, "unlock")


@asynccontextmanager
async def held(run, name):
    await run.step(f"hold {name}", do, f"hold {name}")
    try:
        yield
    except Exception:
        await run.step(f"release {name}", do, f"release {name}")
        raise


@program({"pay": 1})
async def context_managers(run):
    async with AsyncExitStack() as stack:
        await stack.enter_async_context(held(run, "seat"))
        await stack.enter_async_context(held(run, "room"))
        await run.sleep("think", HOUR)
        return await run.step("pay", do, "pay")


@program({"confirm b": 1})
async def helpers(run):
    return [await book(run, name) for name in "ab"]


@program({"pay": ALWAYS})
async def timeout_in_a_handler(run):
    try:
        return await run.step("pay", do, "pay")
    except Away:
        return await run.step("page", do, "page", timeout=HOUR)


@program({"check": 1}, {"check": ALWAYS}, events=[(48, ("approved", True))])
async def collecting_beside_a_wait(run):
    calls = run.awaiting("approved", bool), run.step("check", do, "check")
    return [str(one) for one in await asyncio.gather(*calls, return_exceptions=True)]


@program({"card": 1, "seat": 1}, {"card": 1})
async def failure_beside_a_backoff(run):
    try:
        await asyncio.gather(
            run.step("seat", do, "seat", retry=THRICE),
            run.step("card", do, "card", failures=Declined),
        )
    except StepFailed as failed:
        await run.step("undo", do, "undo")
        await run.sleep("wait", HOUR)
        return await run.step("mail", do, f"mail {failed.key}")


async def misbehave() -> int:
    match list(world.get().fails):
        case ["gives up"]:
            raise GiveUp("never", details=[1])
        case ["wrong type"]:
            return "one"
        case ["unstorable"]:
            return object()
        case ["cancelled"]:
            raise asyncio.CancelledError
        case ["exits"]:
            raise SystemExit(2)
        case ["group"]:
            raise ExceptionGroup("both", [Away("a", 1), KeyError("b")])
        case ["invalid"]:
            Invoice(total="much", lines=1)
    return 1


@program(
    *({way: 1} for way in ("gives up", "wrong type", "unstorable", "cancelled", "exits")),
    *({way: 1} for way in ("group", "invalid")),
)
async def odd_failures(run):
    try:
        return await run.step("odd", misbehave)
    except Exception as error:
        await run.step("refund", do, "refund")
        await run.sleep("wait", HOUR)
        await run.step("mail", do, f"mail {type(error).__name__}")
        raise


@program({"ship": 1}, events=[(2, ("decision", "drop"))])
async def person_decides(run):
    try:
        return await run.step("ship", do, "ship")
    except Away:
        async with asyncio.timeout(5):
            await asyncio.sleep(0)
        if await run.awaiting("decision", str) == "again":
            return await run.step("ship", do, "ship")
        raise


@program(events=[(1, ("arrive", "amount", "ten"))])
async def answer_of_a_wrong_type(run):
    try:
        return await run.awaiting("amount", int)
    except Exception as error:
        return await run.step("mail", do, f"mail {type(error).__name__}")


@program(events=[(30, ("approved", True))])
async def late_approval(run):
    approved = await run.awaiting("approved", bool, timeout=DAY, default=False)
    await run.sleep("rest", DAY)
    return approved


@program()
async def forgotten_await(run):
    run.step("mail", do, "mail")
    return await run.step("pay", do, "pay")


@program()
async def forgotten_await_of_an_approval(run):
    if run.awaiting("approved", bool):
        return await run.step("pay", do, "pay")


# Other libraries, and types


async def fetch(client: httpx2.AsyncClient) -> dict[str, bool]:
    try:
        path = act("fetch")
    except Away:
        path = "missing"
    return (await client.get(f"{world.get().url}/{path}")).raise_for_status().json()


@program({"fetch": 1})
async def http(run):
    async with httpx2.AsyncClient(verify=False, trust_env=False) as client:
        try:
            found = await run.step("fetch", fetch, client)
        except httpx2.HTTPStatusError as error:
            found = await run.step("report", do, f"report {error.response.status_code}")
        await run.sleep("wait", HOUR)
        return found


def insert(key: str) -> int:
    act("insert")
    with closing(sqlite3.connect(world.get().database, autocommit=True)) as connection:
        connection.execute("PRAGMA synchronous = OFF")
        connection.execute("CREATE TABLE IF NOT EXISTS paid (key TEXT PRIMARY KEY)")
        connection.execute("INSERT OR IGNORE INTO paid VALUES (?)", (key,))
        return connection.execute("SELECT count(*) FROM paid WHERE key = ?", (key,)).fetchone()[0]


@program({"insert": 1})
async def database_in_a_thread(run):
    return await run.step("insert", insert, run.idempotency_key("insert"), retry=THRICE)


@dataclass
class Line:
    price: Decimal
    tags: set[str]


class Invoice(pydantic.BaseModel):
    total: Decimal
    lines: int


async def invoice(line: Line) -> Invoice:
    act(f"invoice {sorted(line.tags)}")
    return Invoice(total=line.price * 2, lines=1)


@program(
    given=Invoice(total=Decimal("1.10"), lines=0),
    events=[(1, ("line", Line(Decimal("9.90"), {"b", "a"})))],
)
async def typed_values(run) -> Line:
    before = await run.input(Invoice)
    made = await run.step("invoice", invoice, await run.awaiting("line", Line))
    await run.sleep("wait", HOUR)
    return Line(before.total + made.total, {type(made).__name__})


tenant: ContextVar[str] = ContextVar("tenant", default="nobody")


async def log_in() -> None:
    tenant.set("Ada")


@program()
async def context_variable(run):
    await run.step("log in", log_in)
    return await run.step("greet", do, f"greet {tenant.get()}")


@program(events=[(1, "deploy"), (2, ("go", True))])
async def renamed_step(run):
    await run.step("charge card" if world.get().is_deployed else "charge", do, "charge")
    await run.awaiting("go", bool)
    return await run.step("ship", do, "ship")


@program(events=[(1, "deploy"), (2, ("go", True))])
async def removed_step(run):
    if not world.get().is_deployed:
        await run.step("audit", do, "audit")
    await run.step("charge", do, "charge")
    await run.awaiting("go", bool)
    return await run.step("ship", do, "ship")


@program(events=[(1, "deploy"), (2, ("go", True))])
async def removed_last_step(run):
    await run.step("charge", do, "charge")
    if not world.get().is_deployed:
        await run.step("audit", do, "audit")
    await run.awaiting("go", bool)
    return await run.step("ship", do, "ship")


@program(events=[(1, "deploy"), (2, ("go", True))])
async def patched_before_and_behind(run):
    if world.get().is_deployed and await run.patched("fraud"):
        await run.step("fraud", do, "fraud")
    await run.step("charge", do, "charge")
    await run.awaiting("go", bool)
    if world.get().is_deployed and await run.patched("gift"):
        await run.step("gift", do, "gift")
    return await run.step("ship", do, "ship")


@program(events=[(1, ("arrive", "approved", True)), (2, "deploy"), (3, ("go", True))])
async def patched_before_an_answer(run):
    if world.get().is_deployed and await run.patched("review"):
        await run.step("review", do, "review")
    await run.awaiting("approved", bool)
    return await run.awaiting("go", bool)


@program(events=[(1, "deploy")])
async def bug_fixed_during_its_refund(run):
    try:
        if not world.get().is_deployed:
            raise KeyError("adress")
        return await run.step("ship", do, "ship")
    except KeyError:
        await run.step("refund", do, "refund")
        await run.sleep("cool off", DAY)
        return "refunded"
