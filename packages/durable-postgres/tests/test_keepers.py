"""What the conformance suite cannot see of the hints for cached workflows."""

import asyncio
import shlex
import subprocess
import sys
from datetime import timedelta
from uuid import uuid4

import pytest

from durable_postgres import PostgresDurable, _migrations
from durable_postgres._idle_workers import DUE, IDLE, KEPT, PollRotation
from durable_postgres._schema import printed

NOW, MOMENT, HOUR = timedelta(0), timedelta(microseconds=1), timedelta(hours=1)
ROWS = "SELECT count(*), (SELECT count(*) FROM workflow_keeper) FROM workflow_cached"


async def keep(store, workflow, period=HOUR):
    await store.arrive(workflow, "input", 1)
    (turn,) = await store.begin(NOW, HOUR)
    store.prefer(turn, period)
    await store.pause(turn, None)


@pytest.fixture
def schema_of_0_9(operator, monkeypatch, accepts_old_schema):
    released = _migrations.migrations()[:12]
    with monkeypatch.context() as release:
        release.setattr(_migrations, "migrations", lambda: released)
        operator.execute(printed().encode())


async def test_a_role_that_may_not_migrate_still_opens_it(schema_of_0_9, make_pool, operator):
    role = f"app_{uuid4().hex}"
    operator.execute(f"CREATE ROLE {role}")
    operator.execute(f"GRANT SELECT ON ALL TABLES IN SCHEMA public TO {role}")
    operator.execute(f"GRANT EXECUTE ON ALL FUNCTIONS IN SCHEMA public TO {role}")
    async with make_pool(options=f"-c role={role}") as pool, PostgresDurable.on(pool) as store:
        await keep(store, "w")
    assert operator.execute("SELECT max(version) FROM workflow_schema").fetchone() == (12,)


@pytest.mark.slow
async def test_a_schema_without_the_migration_works_without_hints(schema_of_0_9, pool, operator):
    async with (
        PostgresDurable.on(pool, create=False) as keeper,
        PostgresDurable.on(pool, create=False) as other,
    ):
        await keep(keeper, "w")
        await other.deliver("w", 1)
        assert len(await other.begin(MOMENT, HOUR, worker="other")) == 1
        (advice,) = [text for _, text in await other.diagnose() if "cached workflow" in text]

        arguments = shlex.split(advice.partition("`python")[2].partition("|")[0])
        script = await asyncio.to_thread(subprocess.check_output, [sys.executable, *arguments])
        operator.execute(script)  # beside the running workers
        assert operator.execute(ROWS).fetchone() == (0, 0)
        await other.arrive("later", "input", 1)
        assert len(await other.begin(MOMENT, HOUR)) == 1


async def test_a_worker_of_0_9_takes_a_wakeup_that_has_a_keeper(durable, operator):
    await keep(durable, "w")
    await durable.deliver("w", 1)
    begin = "workflow_begin_v3('default', '1 min', '1 min', 1, 0, 'old', true, NULL, NULL)"
    assert operator.execute(f"SELECT workflow FROM {begin}").fetchall() == [("w",)]


async def test_workers_delete_what_has_expired(durable, other, operator):
    await keep(durable, "a", MOMENT)
    await keep(other, "b")
    assert operator.execute(ROWS).fetchone() == (2, 2)
    await other.begin(NOW, HOUR, worker="worker")
    assert operator.execute(ROWS).fetchone() == (1, 1)


async def test_a_grace_from_before_the_clock_was_set_back_is_over(durable, other, operator):
    await keep(durable, "w")
    await other.deliver("w", 1)
    operator.execute("UPDATE workflow_keeper SET deadline = now() + interval '1 hour'")
    assert len(await other.begin(MOMENT, HOUR)) == 1


async def test_the_hint_for_a_wakeup_names_its_keeper(durable, operator):
    await keep(durable, "w")
    await durable.deliver("w", 1)
    operator.execute("LISTEN hints")
    payloads = []
    operator.add_notify_handler(lambda notice: payloads.append(notice.payload))
    operator.execute("""SELECT workflow_hint_v1('hints', 'me #1', '[["workflow", "w"]]')""")
    assert payloads[0].split()[-1] == f"{KEPT}:{durable._keeper.name}"


def test_keepers_poll_before_the_first_of_the_rotation_and_remove_nobody():
    sent = []
    copies = {name: PollRotation("q", name, sent.append) for name in "abc"}
    for copy in copies.values():
        for name in copies:
            copy.receive(name, f"{name}#1", IDLE, ["", ""])
        copy.receive("client", "client#1", DUE, [])
    before = copies["a"].next_poll()
    for copy in copies.values():
        for keeper in "bc":
            copy.receive("client", "client#1", KEPT, [keeper])
    assert copies["b"].next_poll() == copies["c"].next_poll() == 0
    assert copies["a"].next_poll() > before
    copies["c"].begin_poll()
    assert sent == []
