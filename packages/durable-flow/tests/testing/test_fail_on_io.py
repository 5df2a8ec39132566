"""`crash_everywhere(..., fail_on_io=True)` names the lines that do I/O outside a step."""

import asyncio
import cProfile
import linecache
import re
import runpy
import socket
import sqlite3
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from textwrap import dedent, indent

import pytest
from combining import in_turn

import durable_core
from durable_conformance.testing import ManualClock, MemoryDurable, crash_everywhere, skip_time
from durable_core import JsonCodec
from durable_core.errors import Misconfigured
from durable_flow import BlockingClient

SHOP = """
import asyncio, functools, io, logging, os, shutil, socket, subprocess, sys, tempfile, threading
from datetime import timedelta
from durable_flow import Cancelled, Retry, StepFailed, workflow
from durable_flow.logs import is_repeat

DAY = timedelta(days=1)

def save() -> None:
    database.execute("INSERT INTO orders VALUES (1)")

async def save_async() -> None: save()
async def ship() -> None: ...
save_once = functools.cache(save)

@workflow
"""
NETWORK, DATABASE = "uses the network", "queries a database"
PROCESS, FILE = "starts a process", "changes a file"


class Shop:
    """Writes workflows. In their source, `# here` marks the lines that the test has to name."""

    def __init__(self, folder, **clients):
        self.path = folder / "shop.py"
        self.names = {"report": folder / "report", **clients}

    def workflow(self, body, head="async def"):
        wait = "await " if head == "async def" else ""
        body = f'{dedent(body).strip()}\n{wait}run.sleep("pack", DAY)\n'
        self.path.write_text(f"{SHOP}{head} order(run):\n{indent(body, '    ')}", "utf-8")
        return runpy.run_path(str(self.path), self.names)["order"]

    async def assert_named(self, order, kind=DATABASE, answers=None, **options):
        with pytest.raises(AssertionError) as raised:
            await crash_everywhere(order, answers or {}, fail_on_io=True, **options)
        source = enumerate(self.path.read_text("utf-8").splitlines(), 1)
        marked = {(kind, f"{self.path}:{number}") for number, line in source if "# here" in line}
        named = re.findall(r"- it (.*) outside a step, .*? it: (.*?:\d+)", str(raised.value))
        assert set(named) == marked, raised.value


@pytest.fixture
def shop(tmp_path):
    with ExitStack() as stack:
        # Parallel steps share it, and would race for an implicit transaction or a cached statement.
        database = sqlite3.connect(
            ":memory:", check_same_thread=False, isolation_level=None, cached_statements=0
        )
        stack.enter_context(closing(database)).execute("CREATE TABLE orders (id)")
        peer, _ = map(stack.enter_context, socket.socketpair())
        metrics = stack.enter_context(socket.socket(type=socket.SOCK_DGRAM))
        metrics.bind(("127.0.0.1", 0))
        metrics.connect(metrics.getsockname())
        journal = stack.enter_context((tmp_path / "journal").open("w"))
        yield Shop(tmp_path, database=database, peer=peer, metrics=metrics, journal=journal)


def hooks():
    return sys.getprofile(), threading.getprofile(), ThreadPoolExecutor.submit


async def test_it_names_the_workflow_and_its_helper(shop):
    with pytest.raises(
        AssertionError, match=r"database outside .*shop.py:18 > .*shop.py:10\. Move"
    ):
        await crash_everywhere(shop.workflow("save()"), fail_on_io=True)


async def test_twin_without_the_option_it_says_nothing(shop, recwarn):
    await crash_everywhere(shop.workflow("save()"))
    assert not recwarn.list


@pytest.mark.parametrize(("body", "rows"), [("save()", 2), ("await run.step('save', save)", 1)])
async def test_a_worker_repeats_it_unless_it_is_a_step(shop, body, rows):
    order, store = shop.workflow(body), MemoryDurable(clock=ManualClock())
    await order.start(store, 1)
    await skip_time(store, [order], until=order.id(1))
    assert len(shop.names["database"].execute("SELECT * FROM orders").fetchall()) == rows


@in_turn(
    pytest.mark.parametrize("head", ["async def", "def"]),
    pytest.mark.parametrize(
        ("line", "kind"),
        [
            ("peer.sendall(b'x')", NETWORK),
            ("database.cursor().execute('SELECT 1')", DATABASE),
            ("subprocess.run('exit', shell=True)", PROCESS),
            ("journal.write('x')", FILE),
            ("report.write_text('x')", FILE),
            ("report.touch()", FILE),
            ("tempfile.mkdtemp(dir=report.parent)", FILE),
            ("os.close(tempfile.mkstemp(dir=report.parent)[0])", FILE),
            ("with open(report, 'a') as file: print('x', file=file)", FILE),
            ("shutil.copyfile(journal.name, report)", FILE),
        ],
    ),
)
async def test_each_kind_is_named(shop, line, kind, head):
    await shop.assert_named(shop.workflow(f"{line}  # here", head), kind)


WRONG = {
    "task": "await asyncio.gather(save_async(), run.step('ship', ship))  # here",
    "after a task": "await asyncio.create_task(ship())\nsave()  # here",
    "to_thread": "await asyncio.to_thread(database.execute, 'SELECT 1')  # here",
    "executor": "await asyncio.get_running_loop().run_in_executor(None, save)  # here",
    "anyio": "import anyio\nawait anyio.to_thread.run_sync(save)  # here",
    "asgiref": "from asgiref.sync import sync_to_async\nawait sync_to_async(save)()  # here",
    "thread": "thread = threading.Thread(target=save)\nthread.start()  # here\nthread.join()",
    "lazy items": "await run.each('show', str, (save() for _ in 'a'), returns=str)  # here",
    "cleanup": """
        try:
            await run.sleep("wait", DAY)
        except Cancelled:
            await asyncio.gather(save_async(), run.step("refund", ship))  # here
            raise
    """,
    "timeout": """
        if not await run.awaiting("paid", bool, timeout=DAY, default=False):
            save()  # here
    """,
    "failure": """
        try:
            await run.step("ship", ship, retry=Retry(attempts=1))
        except StepFailed:
            save()  # here
    """,
    "comment for another rule": "save()  # here  # durable: ignore[DUR101]",
    "comment on the if": "if run:  # durable: ignore\n    save()  # here",
    "comment in a text": "save(), '# durable: ignore'  # here",
    "after is_repeat": "if not is_repeat('a'):\n    save()\nsave()  # here",
    "is_repeat does not decide": "if not is_repeat('a') or run:\n    save()  # here",
}


@pytest.mark.parametrize("name", WRONG)
async def test_each_place_is_named(shop, name):
    await shop.assert_named(shop.workflow(WRONG[name]), answers={"paid": True}, raise_once=True)


@in_turn(
    pytest.mark.parametrize("head", ["async def", "def"]),
    pytest.mark.parametrize("stage", range(4)),
    pytest.mark.parametrize("call", ["step(str(stage), ship)", "sleep(str(stage), DAY)"]),
)
async def test_a_cleanup_that_depends_on_the_progress_is_named(shop, call, stage, head):
    wait = "await " if head == "async def" else ""
    body = f"""
        try:
            for stage in range(4):
                {wait}run.{call}
        except Cancelled:
            if stage == {stage}:
                save()  # here
            {wait}run.step("release", ship)
            raise
    """
    await shop.assert_named(shop.workflow(body, head))


RIGHT = {
    "steps": "await asyncio.gather(run.step('a', save), run.step('b', save_async))",
    "log": "log = logging.Logger('a')\nlog.addHandler(logging.StreamHandler(journal))\nlog.info(1)",
    "console": "print('x', flush=True), sys.stderr.write('x')",
    "read": "with open(journal.name) as file: file.read()",
    "memory": "with io.TextIOWrapper(io.BytesIO()) as file: file.write('x')",
    "datagram": "metrics.send(b'orders:1|c')",
    "once": "save_once()",
    "computing thread": "await asyncio.to_thread(sum, [1, 2])",
    "comment": "save(\n)  # durable: ignore[DUR101, DUR102]",
    "comment above": "# durable: ignore\n# it is idempotent\nawait asyncio.to_thread(save)",
    "is_repeat": "if run and not is_repeat('a'):\n    save()",
    "is_repeat leaves": "for name in 'ab':\n    if is_repeat(name): continue\n    save()",
}


@pytest.mark.parametrize("name", RIGHT)
async def test_twin_harmless_io_passes(shop, name):
    survived = await crash_everywhere(shop.workflow(RIGHT[name]), fail_on_io=True)
    assert survived.crashes > 1


@pytest.mark.parametrize("line", ["run.call(lambda _: save_async())", "asyncio.run(save_async())"])
async def test_async_code_of_a_def_workflow_is_named(shop, line):
    with pytest.raises(AssertionError, match=r"shop.py:12 > .*shop.py:10\. Move"):
        await crash_everywhere(shop.workflow(line, "def"), fail_on_io=True)


@pytest.mark.parametrize("name", ["task", "cleanup"])
async def test_an_eager_task_is_named(shop, name):
    loop = asyncio.get_running_loop()
    factory = loop.get_task_factory()
    loop.set_task_factory(asyncio.eager_task_factory)
    try:
        await shop.assert_named(shop.workflow(WRONG[name]))
    finally:
        loop.set_task_factory(factory)


def test_a_stream_is_named_under_uvloop(shop):
    uvloop = pytest.importorskip("uvloop", reason="it has no build for Windows")

    async def main():
        _, shop.names["writer"] = await asyncio.open_connection(sock=shop.names["peer"].dup())
        with closing(shop.names["writer"]):
            await shop.assert_named(shop.workflow("writer.write(b'x')  # here"), NETWORK)

    with asyncio.Runner(loop_factory=uvloop.new_event_loop) as runner:
        runner.run(main())


async def test_a_mocked_transport_is_named_unless_its_client_is_ignored(shop):
    import httpx

    transport = httpx.MockTransport(lambda _: httpx.Response(200))
    async with httpx.AsyncClient(transport=transport) as shop.names["client"]:
        order = shop.workflow("await client.post('http://shop.invalid')  # here")
        await shop.assert_named(order, NETWORK)
        await crash_everywhere(order, fail_on_io=True, ignore=[shop.names["client"]])


async def test_a_comment_allows_what_a_client_does_through_other_objects(shop):
    import sqlalchemy

    engine = shop.names["engine"] = sqlalchemy.create_engine("sqlite://")
    body = """
        with engine.begin() as connection:
            connection.exec_driver_sql("SELECT 1")  # here
    """
    try:
        await shop.assert_named(shop.workflow(body))
        marked = shop.workflow(body.replace("here", "durable: ignore[DUR102]"))
        linecache.checkcache(str(shop.path))
        await crash_everywhere(marked, fail_on_io=True)
    finally:
        engine.dispose()


async def test_a_call_of_a_store_is_named(shop, tmp_path):
    async with durable_core.open(f"sqlite:///{tmp_path}/store.db") as shop.names["store"]:
        await shop.assert_named(shop.workflow("await order.start(store, 2)  # here"))


def test_a_call_of_a_blocking_client_is_named(shop, tmp_path):
    with closing(BlockingClient(f"sqlite:///{tmp_path}/store.db")) as shop.names["client"]:
        asyncio.run(shop.assert_named(shop.workflow("client.start(order, 2)  # here", "def")))


async def test_twin_a_codec_may_do_io(shop):
    class Codec:
        def encode(self, value):
            shop.names["report"].touch()
            return JsonCodec().encode(value)

        def decode(self, text):
            shop.names["report"].touch()
            return JsonCodec().decode(text)

    order = shop.workflow(RIGHT["steps"])
    assert (await crash_everywhere(order, codec=Codec(), fail_on_io=True)).crashes > 1


@pytest.mark.slow
async def test_concurrent_tests_are_each_watched_and_leave_no_hook(shop):
    before = hooks()
    right, wrong = shop.workflow(RIGHT["steps"]), shop.workflow("peer.send(b'x')  # here", "def")
    await asyncio.gather(
        crash_everywhere(right, fail_on_io=True),
        shop.assert_named(wrong, NETWORK),
        asyncio.to_thread(asyncio.run, shop.assert_named(wrong, NETWORK)),
    )
    assert hooks() == await asyncio.to_thread(hooks) == before


@pytest.mark.parametrize("module", [sys, threading])
async def test_it_refuses_to_run_under_a_profile_hook(shop, module):
    def profiler(*_): ...

    order = shop.workflow("report.touch()")
    module.setprofile(profiler)
    try:
        with pytest.raises(Misconfigured, match="fail_on_io cannot watch 'workflow/1'"):
            await crash_everywhere(order, fail_on_io=True)
        assert not shop.names["report"].exists()
        await crash_everywhere(order, fail_on_io=False)
        assert module.getprofile() is profiler
    finally:
        module.setprofile(None)


@pytest.mark.parametrize("head", ["async def", "def"])
async def test_it_says_so_if_the_workflow_removes_the_hook(shop, head):
    with pytest.raises(Misconfigured, match="cannot watch"):
        await crash_everywhere(shop.workflow("sys.setprofile(None)\nsave()", head), fail_on_io=True)


async def test_cprofile_does_not_silence_it(shop):
    order = shop.workflow("save()")
    with cProfile.Profile(), pytest.raises(AssertionError, match=DATABASE):
        await crash_everywhere(order, fail_on_io=True)


async def test_it_works_beside_a_tracer_as_that_of_coverage(shop):
    def tracer(*_): ...

    before = sys.gettrace()
    sys.settrace(tracer)
    try:
        await shop.assert_named(shop.workflow("save()  # here"))
        assert sys.gettrace() is tracer
    finally:
        sys.settrace(before)


@pytest.mark.parametrize(("target", "cents"), [("_", "100"), ("cart", "120")])
async def test_a_step_has_to_return_the_argument_that_it_changes(shop, target, cents):
    order = shop.workflow(f"""
        def add_tax(cart) -> dict[str, int]:
            cart["cents"] += 20
            return cart
        def charge(cart) -> None:
            report.write_text(str(cart["cents"]))
        cart = dict(cents=100)
        {target} = await run.step("tax", add_tax, cart)
        await run.sleep("cooling off", DAY)
        await run.step("charge", charge, cart)
    """)
    await crash_everywhere(order, fail_on_io=True)  # which notices nothing
    store = MemoryDurable(clock=ManualClock())
    await order.start(store, 1)
    await skip_time(store, [order], until=order.id(1))
    assert shop.names["report"].read_text() == cents
