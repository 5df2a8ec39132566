"""`durable_start` and the other functions for SQL: what they do, beside the Python client."""

import asyncio
import json
from datetime import UTC, datetime, timedelta
from zoneinfo import ZoneInfo

import psycopg
import pytest

from durable_core import SizeLimits, keys
from durable_core.contract import Failed, Finished
from durable_core.errors import NotAsked
from durable_flow import workflow
from durable_flow.blocking import BlockingClient
from durable_flow.jobs._waiting_key import enqueue_or_join
from durable_flow.runtime import (
    Again,
    Run,
    Worker,
    cancel,
    result,
    revive,
    send,
    signal,
    start,
    status,
)
from durable_postgres import PostgresDurable
from durable_postgres._idle_workers import rotation_name

NOW, HOUR = timedelta(0), timedelta(hours=1)
PATIENCE = timedelta(seconds=50)


def call(connection, expression, *params):
    return connection.execute(f"SELECT {expression}", params or None).fetchone()[0]


def refusal(connection, expression, *params):
    with pytest.raises(psycopg.Error) as raised:
        call(connection, expression, *params)
    return raised.value.sqlstate, raised.value.diag.message_primary


def status_of(connection, workflow):
    return connection.execute("SELECT * FROM durable_status(%s)", (workflow,)).fetchone()


def stored(connection, workflow):
    """Returns what the tables have about a workflow, without its id and its times."""
    statements = [
        "SELECT key, value::jsonb, once FROM workflow_checkpoint WHERE workflow = %s ORDER BY position",  # noqa: E501
        "SELECT name, value FROM workflow_tag WHERE workflow = %s ORDER BY name",
        "SELECT queue, reason, due > now() FROM workflow_queue WHERE workflow = %s",
    ]
    return [connection.execute(text, (workflow,)).fetchall() for text in statements]


async def in_state(store, workflow, state):
    """Starts a workflow, and takes it to a state."""
    await start(store, workflow)
    if state == "due":
        return
    turns = await store.begin(NOW, HOUR, limit=100)
    (turn,) = [turn for turn in turns if turn.holder.workflow == workflow]
    if state == "failed":
        await store.fail(turn, "broken", None)
    elif state == "finished":
        await store.finish(turn, "done")
    elif state == "sleeping":
        await store.pause(turn, await store.scheduler.now() + HOUR)
    elif state == "waiting":
        await store.pause(turn, None)


@workflow
async def order(run: Run, row: dict[str, int]) -> list[object]:
    await run.tell("progress", {"order": row["id"]})
    return [
        await run.awaiting("paid", bool),
        (await run.receive("item", object, after=None))[0].value,
    ]


@workflow
async def careful(run: Run) -> None:
    try:
        await run.awaiting("never", bool)
    finally:
        await run.tell("cleanup", "cleaned up")


def greet(name: str, times: int = 1) -> str:
    return name * times


async def test_a_trigger_starts_a_workflow_with_the_commit(durable, operator):
    operator.execute("""
        CREATE TABLE orders (id integer);
        CREATE FUNCTION ordered() RETURNS trigger LANGUAGE plpgsql AS $$
        BEGIN
            PERFORM durable_start('order/' || NEW.id, to_jsonb(NEW));
            RETURN NULL;
        END $$;
        CREATE TRIGGER ordered AFTER INSERT ON orders FOR EACH ROW EXECUTE FUNCTION ordered()
    """)
    with operator.transaction(force_rollback=True):
        operator.execute("INSERT INTO orders VALUES (41)")
    with operator.transaction():
        operator.execute("INSERT INTO orders VALUES (42)")
        call(operator, "durable_signal('order/42', 'paid', 'true')")
        call(operator, "durable_send('order/42', %s)", '{"durable:message": "book"}')
        assert await durable.workflows() == []
    async with Worker(durable).running([order]):
        ended = await result(durable, "order/42", wait=PATIENCE)
    answers = [True, {"durable:message": "book"}]
    assert ended == Finished(answers)
    assert status_of(operator, "order/42") == ("finished", answers, None, {"order": 42})
    assert stored(operator, "order/41") == [[], [], []]


async def test_a_commit_notifies_the_workers_of_the_queue_once(durable, operator, url):
    channel = await durable.checkpointer.bell.channel()
    with psycopg.connect(url, autocommit=True) as listener:
        listener.execute(f"LISTEN {channel}".encode())
        with operator.transaction(force_rollback=True):
            call(operator, "durable_start('undone', queue => 'other')")
        with operator.transaction():
            for name in "a", "b":
                call(operator, "durable_start(%s, queue => 'mail')", name)
        for expression in "signal('a', 'k', '1')", "send('a', '1')", "cancel('a')":
            call(operator, f"durable_{expression}")
        operator.execute("SELECT pg_notify(%s, 'the end')", (channel,))
        notices = [one.payload.split() for one in listener.notifies(timeout=50, stop_after=5)]
    hint = ["ready", f"due:{rotation_name('mail')}"]
    assert [words[2:] for words in notices] == [hint] * 4 + [[]]


async def test_a_transaction_can_leave_out_its_notifications(durable, operator, url):
    channel = await durable.checkpointer.bell.channel()
    with psycopg.connect(url, autocommit=True) as listener:
        listener.execute(f"LISTEN {channel}".encode())
        for expression in "start('a')", "signal('a', 'k', '1')", "send('a', '1')", "cancel('a')":
            with operator.transaction():
                operator.execute("SET LOCAL durable.notify = off")
                call(operator, f"durable_{expression}")
        call(operator, "durable_start('b', queue => 'mail')")
        (first,) = listener.notifies(timeout=50, stop_after=1)
    assert first.payload.split()[2:] == ["ready", f"due:{rotation_name('mail')}"]
    assert len(await durable.checkpointer.load("a")) == 4


async def test_an_idle_worker_polls_for_a_start_without_a_notification(
    durable, operator, monkeypatch
):
    monkeypatch.setattr("durable_postgres._notifications.POLL_WITH_LISTEN", 0.05)
    waiting = asyncio.create_task(durable.begin(HOUR, HOUR))
    while not durable.checkpointer.bell.is_listening:  # noqa: ASYNC110
        await asyncio.sleep(0.01)
    operator.execute("SET durable.notify = false; SELECT durable_start('w')")
    (turn,) = await waiting
    assert turn.holder.workflow == "w"


async def test_a_misspelt_setting_is_refused(durable, operator):
    operator.execute("SET durable.notify = never")
    error = "22023", "workflow 'w': the setting durable.notify must be on or off, and is 'never'"
    assert refusal(operator, "durable_start('w')") == error
    assert await durable.workflows() == []


async def test_a_negative_delay_means_now_and_overtakes_nobody(durable, operator):
    delays = ["0", "-1 microsecond", "1 day -25 hours", "-100000 years"]
    for delay in delays:
        assert call(operator, "durable_start(%s, delay => %s)", delay, delay)
        assert stored(operator, delay) == stored(operator, "0")
    for delay in delays:
        (turn,) = await durable.begin(NOW, HOUR)
        assert turn.holder.workflow == delay


async def test_an_idle_worker_is_woken_and_does_not_wait_for_its_poll(
    durable, operator, monkeypatch
):
    bell = durable.checkpointer.bell
    monkeypatch.setattr("durable_postgres._notifications.POLL_WITH_LISTEN", 3600.0)
    monkeypatch.setattr("durable_postgres._notifications._PROBE", 50.0)
    waiting = asyncio.create_task(durable.begin(HOUR, HOUR))
    while not bell.is_listening:  # noqa: ASYNC110
        await asyncio.sleep(0.01)
    await asyncio.sleep(0.1)  # its poll after listening; if that is late, the test only shows less
    call(operator, "durable_start('w')")
    (turn,) = await waiting
    assert turn.holder.workflow == "w"


async def test_a_start_stores_what_python_stores_and_a_repeat_nothing(durable, operator):
    tags = {"customer": 42, "empty": "", "é": "ü"}
    await start(durable, "python/plain")
    await start(durable, "python/options", [1.5, "é"], queue="mail", delay=HOUR, tags=tags)
    assert call(operator, "durable_start('sql/plain')")
    options = "queue => 'mail', delay => '1 hour', tags => %s"
    assert call(
        operator, f"durable_start('sql/options', '[1.5, \"é\"]', {options})", json.dumps(tags)
    )
    for name in "plain", "options":
        assert not call(
            operator, "durable_start(%s, '2', 'other', tags => '{\"a\": 1}')", f"sql/{name}"
        )
        assert stored(operator, f"sql/{name}") == stored(operator, f"python/{name}")


CALLS = {
    "durable_signal(%s, 'paid', '[1]', once => 'e')": lambda s, w: signal(
        s, w, "paid", [1], once="e"
    ),
    "durable_send(%s, '[1]')": lambda s, w: send(s, w, [1]),
    "durable_send(%s, '[1]', once => 'e')": lambda s, w: send(s, w, [1], once="e"),
    "durable_cancel(%s, 'why')": lambda s, w: cancel(s, w, "why"),
}


@pytest.mark.slow
@pytest.mark.parametrize(
    "state", ["due", "running", "sleeping", "waiting", "failed", "finished", None]
)
async def test_a_call_and_its_repeat_do_what_python_does(durable, pool, operator, state):
    async with PostgresDurable.on(pool, queue="mail") as mail:
        for number, (expression, in_python) in enumerate(CALLS.items()):
            by_python, by_sql = f"python/{number}", f"sql/{number}"
            if state is not None:
                await in_state(mail, by_python, state)
                await in_state(mail, by_sql, state)
            for _ in range(2):
                try:
                    await in_python(durable, by_python)
                except NotAsked:
                    why = "is unknown" if state is None else f"has {state}"
                    error = "DU007", f"workflow '{by_sql}' {why}"
                    assert refusal(operator, expression, by_sql) == error
                else:
                    call(operator, expression, by_sql)
                assert stored(operator, by_sql) == stored(operator, by_python), expression


async def test_a_once_counts_once_across_both_languages(durable, operator):
    await start(durable, "w")
    ids = ["evt_1", "it's", 'a "b"', "'\"", "back\\slash", "tab\tline\r\n", "é 日本 🙂"]
    operator.execute("SET standard_conforming_strings = off")
    for once in ids:
        await signal(durable, "w", once, 1, once=once)
        call(operator, "durable_signal('w', %s, '2', %s)", once, once)
    assert len(await durable.checkpointer.load("w")) == 1 + len(ids)


async def test_a_signal_without_once_counts_once_in_each_iteration(durable, operator):
    def signals():
        return call(operator, "count(*) FROM workflow_checkpoint WHERE key LIKE 'inbox:%'")

    await start(durable, "w")
    for value in "1", "1", "2":
        call(operator, "durable_signal('w', 'paid', %s)", value)
    assert signals() == 2
    (turn,) = await durable.begin(NOW, HOUR)
    await durable.checkpointer.record(turn.holder, "paid", 1)
    for value in "1", "3", "3":  # only another value is kept, for a later wait
        call(operator, "durable_signal('w', 'paid', %s)", value)
    assert signals() == 3
    for number in range(20):
        call(operator, "durable_signal('w', 'paid', %s)", str(number))
    assert signals() == 12
    await durable.restart(turn, None, after=keys.inbox_key(12))
    call(operator, "durable_signal('w', 'paid', '1')")
    assert signals() == 1


async def reminding(run: Run):
    """Two waits time out in each iteration, and the second iteration has a third one."""
    is_second = await run.input(bool | None)
    for _ in range(2):
        await run.awaiting("ok", bool, timeout=NOW, default=False)
    await run.awaiting("reminded", bool)
    return await run.awaiting("ok", bool) if is_second else Again(True)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("key", "value", "state"),
    [
        ("ok", True, "between"),
        ("ok", False, "between"),
        ("ok", True, "failed"),
        ("ok", True, "waiting"),
        ("ok (durable:wait 3)", True, "waiting"),
    ],
)
async def test_a_signal_reaches_a_later_wait_of_its_iteration(durable, operator, key, value, state):
    """RUN-AWAIT-AGAIN, RUN-SIGNAL-LATE"""
    await start(durable, "w")
    await Worker(durable).settle(reminding)
    call(operator, "durable_signal('w', 'ok', %s)", json.dumps(not value))
    call(operator, "durable_signal('w', 'reminded', 'true')")
    await Worker(durable).settle(reminding)
    if state != "between":
        call(operator, "durable_signal('w', 'reminded', 'true')")
    if state == "waiting":
        await Worker(durable).settle(reminding)
    elif state == "failed":
        (turn,) = await durable.begin(NOW, HOUR)
        await durable.fail(turn, "broken", None)
    call(operator, "durable_signal('w', %s, %s)", key, json.dumps(value))
    call(operator, "durable_signal('w', 'reminded', 'true')")
    assert await revive(durable, "w") is (state == "failed")
    await Worker(durable).settle(reminding)
    assert await result(durable, "w") == Finished(value)
    call(operator, "durable_signal('w', 'ok', '\"after the end\"')")
    assert await result(durable, "w") == Finished(value)


async def test_a_workflow_keeps_its_priority(durable, operator):
    await start(durable, "urgent", ahead=HOUR)
    (turn,) = await durable.begin(NOW, HOUR)
    await durable.pause(turn, None)
    call(operator, "durable_start('ordinary')")
    call(operator, "durable_signal('urgent', 'go', 'true')")
    (turn,) = await durable.begin(NOW, HOUR)
    assert turn.holder.workflow == "urgent"


@pytest.mark.slow
async def test_a_failed_workflow_keeps_a_signal_and_is_revived_to_clean_up(durable, operator):
    for name in "order/1", "careful/1":
        call(operator, "durable_start(%s, %s)", name, '{"id": 1}' if name == "order/1" else None)
    call(operator, "durable_send('order/1', '\"book\"')")
    for turn in await durable.begin(NOW, HOUR, limit=2):
        await durable.fail(turn, "broken", None)
    call(operator, "durable_signal('order/1', 'paid', 'true')")
    assert status_of(operator, "order/1") == ("failed", None, "broken", None)
    await revive(durable, "order/1")
    call(operator, "durable_cancel('careful/1', 'it''s \"off\"')")
    async with Worker(durable).running([order, careful]):
        assert await result(durable, "order/1", wait=PATIENCE) == Finished([True, "book"])
        ended = await result(durable, "careful/1", wait=PATIENCE)
    assert ended == Failed('it\'s "off"', cancelled=True)
    assert status_of(operator, "careful/1")[:3] == ("cancelled", None, 'it\'s "off"')


@pytest.mark.slow
async def test_a_waiting_workflow_cleans_up_when_it_is_cancelled(durable, operator):
    call(operator, "durable_start('careful/1')")
    async with Worker(durable).running([careful]):
        while status_of(operator, "careful/1")[0] != "waiting":  # noqa: ASYNC110
            await asyncio.sleep(0.01)
        call(operator, "durable_cancel('careful/1', NULL)")
        await result(durable, "careful/1", wait=PATIENCE)
    assert status_of(operator, "careful/1") == ("cancelled", None, "", "cleaned up")


async def test_a_job_takes_an_object_of_its_arguments(durable, pool, operator, url):
    job = BlockingClient(url).job(name="greet")(greet)
    call(operator, "durable_start('greet/1', %s, 'mail')", '{"name": "a", "times": 2}')
    async with PostgresDurable.on(pool, queue="mail") as mail, Worker(mail).running([job]):
        assert await result(mail, "greet/1", wait=PATIENCE) == Finished("aa")


async def test_an_input_of_a_wrong_type_fails_the_attempt(durable, operator):
    call(operator, "durable_start('order/1', '\"text\"')")
    async with Worker(durable).running([order]):
        while (reason := status_of(operator, "order/1")[2]) is None:  # noqa: ASYNC110
            await asyncio.sleep(0.01)
    assert "NotParsed" in reason


async def test_the_status_is_that_of_python_in_any_transaction(durable, operator):
    states = ["failed", "finished", "sleeping", "waiting", "running", "due"]
    for state in states:
        await in_state(durable, state, state)
    operator.execute("SET default_transaction_isolation = serializable")
    operator.execute("SET default_transaction_read_only = on")
    for state in states:
        listed = await status(durable, state)
        value = "done" if state == "finished" else None
        assert status_of(operator, state) == (state, value, listed.reason, None)
    assert status_of(operator, "unknown") is None


async def test_the_status_has_values_without_the_notes_of_python(durable, operator):
    moment = datetime(2030, 1, 1, tzinfo=UTC).astimezone(ZoneInfo("Europe/Berlin"))
    await start(durable, "w")
    (turn,) = await durable.begin(NOW, HOUR)
    await durable.checkpointer.publish(turn.holder, "s", [1, moment])
    await durable.finish(turn, moment)
    texts = "ARRAY[result::text, last_told::text] FROM durable_status('w')"
    assert call(operator, texts) == ['"2030-01-01T01:00:00+01:00"'] * 2


LONG = "repeat('é', 501)"
BAD_ARGUMENTS = {
    "start(NULL)": "the id of a workflow must not be NULL",
    "start('')": "the id of a workflow must not be empty",
    f"start({LONG})": "has 1002 bytes, and the limit is 1000",
    "start('schedule:x')": "are reserved",
    "start('durable:reply/x')": "are reserved",
    "start('n', queue => NULL)": "the queue of workflow 'n' must not be NULL",
    "start('n', queue => '')": "the queue of workflow 'n' must not be empty",
    f"start('n', queue => {LONG})": "the queue of workflow 'n' has 1002 bytes",
    "start('n', delay => NULL)": "the delay of workflow 'n' must be",
    "start('n', delay => '365001 days')": "the delay of workflow 'n' must be",
    "start('n', tags => '[]')": "the tags of workflow 'n' must be a JSON object",
    "start('n', tags => 'null')": "the tags of workflow 'n' must be a JSON object",
    "start('n', tags => '{\"\": 1}')": "the name of a tag of workflow 'n' must not be empty",
    "start('n', tags => '{\"a\": null}')": "tag 'a' of workflow 'n' must be a string or an integer",
    "start('n', tags => '{\"a\": true}')": "must be a string or an integer",
    "start('n', tags => '{\"a\": 1.5}')": "must be a string or an integer",
    "start('n', tags => '{\"a\": [1]}')": "must be a string or an integer",
    "start('n', tags => jsonb_build_object('a', repeat('x', 501)))": "the limit is 500",
    "start('n', tags => jsonb_build_object(repeat('x', 501), 1))": "the limit is 500",
    "start('n', tags => jsonb_object_agg(n, n)) FROM generate_series(0, 100) n": "than 100 tags",
    "signal(NULL, 'k', '1')": "the id of a workflow must not be NULL",
    "signal('w', NULL, '1')": "the key of a signal to workflow 'w' must not be NULL",
    "signal('w', '', '1')": "the key of a signal to workflow 'w' must not be empty",
    f"signal('w', {LONG}, '1')": "has 1002 bytes",
    "signal('w', 'input', '1')": "the signal 'input' to workflow 'w' has a reserved key",
    "signal('w', 'durable:waiter', '1')": "has a reserved key",
    "signal('w', 'k', NULL)": "the signal 'k' to workflow 'w' must not be NULL",
    "signal('w', 'k', '1', '')": "the once of the signal 'k' to workflow 'w' must not be empty",
    "send(NULL, '1')": "the id of a workflow must not be NULL",
    "send('w', NULL)": "the message to workflow 'w' must not be NULL",
    f"send('w', '1', {LONG})": "the once of the message to workflow 'w' has 1002 bytes",
    "send('w', '{\"durable:signal\": \"paid\"}')": "reserved for signals",
    "send('w', '{\"durable:signals\": []}')": "reserved for signals",
    "cancel(NULL)": "the id of a workflow must not be NULL",
    "cancel('schedule:x')": "are reserved",
    "status(NULL)": "the id of a workflow must not be NULL",
}


async def test_a_bad_argument_is_refused_with_its_name(durable, operator):
    await start(durable, "w")
    for expression, words in BAD_ARGUMENTS.items():
        sqlstate, message = refusal(operator, f"durable_{expression}")
        assert (sqlstate, words in message) == ("22023", True), (expression, message)


async def test_a_signal_may_have_the_keys_that_python_allows(durable, operator):
    await start(durable, "w")
    constants = [value for name, value in vars(keys).items() if name.isupper()]
    reserved = [key for key in constants if isinstance(key, str) and keys.is_reserved(key)]
    assert keys.CANCEL in reserved
    for key in reserved:
        assert refusal(operator, "durable_signal('w', %s, '1')", key)[0] == "22023", key
    for key in "inputs", "cancel", "order:paid", "my life:":
        call(operator, "durable_signal('w', %s, '1')", key)


async def test_what_python_could_not_store_is_refused(durable, operator):
    deepest = "[" * 200 + "]" * 200
    await start(durable, "python", json.loads(deepest))
    assert call(operator, "durable_start('sql', %s)", deepest)
    assert call(operator, "durable_start('number', '[1e4299, 1.5]')")
    assert (await durable.checkpointer.load("number"))["input"] == [10**4299, 1.5]
    assert call(operator, "durable_start('float', %s)", f"{10**308}.5")
    assert (await durable.checkpointer.load("float"))["input"] == 1e308
    infinite = f"{10**400}.5", f"{2 * 10**308}.5", f"[-{10**400}.0]"
    for value in f"[{deepest}]", "[1e4300]", *infinite:
        assert refusal(operator, "durable_send('sql', %s)", value)[0] == "54000"


async def test_each_function_applies_the_default_size_limit(durable, operator):
    """With a lower number in its place."""
    await start(durable, "w")
    definition = call(operator, "pg_get_functiondef('workflow_encode_v1'::regproc)")
    operator.execute(definition.replace(f" {SizeLimits().value}", " 1000"))
    assert call(operator, "durable_start('fits', to_jsonb(repeat('é', 499)))")
    text = "repeat('é', 500)"
    for expression in (
        f"start('n', to_jsonb({text}))",
        f"signal('w', 'k', to_jsonb({text}))",
        f"send('w', to_jsonb({text}))",
        f"cancel('w', {text})",
    ):
        sqlstate, message = refusal(operator, f"durable_{expression}")
        assert (sqlstate, message.endswith("and the limit is 1000")) == ("54000", True), expression


async def test_the_status_changes_only_nul_in_the_reason_of_a_cancellation(durable, operator):
    await start(durable, "careful/1")
    await cancel(durable, "careful/1", "C:\\u0000 \\\0")
    await Worker(durable).settle(careful)
    assert status_of(operator, "careful/1")[2] == "C:\\u0000 \\\ufffd"


async def test_a_savepoint_undoes_a_call_or_catches_its_error(durable, operator):
    with operator.transaction():
        call(operator, "durable_start('kept')")
        with operator.transaction(force_rollback=True):
            call(operator, "durable_start('undone'), durable_cancel('kept')")
        with pytest.raises(psycopg.Error, match="is unknown"), operator.transaction():
            call(operator, "durable_send('undone', '1')")
        call(operator, "durable_send('kept', '1')")
    assert [listed.workflow for listed in await durable.workflows()] == ["kept"]
    assert list(await durable.checkpointer.load("kept")) == ["input", keys.inbox_key(1)]


async def test_a_write_needs_read_committed(durable, operator):
    await start(durable, "w")
    operator.execute("SET default_transaction_isolation = 'repeatable read'")
    for expression in "start('n')", "signal('w', 'k', '1')", "send('w', '1')", "cancel('w')":
        error = "DU001", "durable needs READ COMMITTED"
        assert refusal(operator, f"durable_{expression}") == error


async def test_a_transaction_with_a_call_cannot_be_prepared_and_leaves_nothing(durable, operator):
    operator.execute("BEGIN; SELECT durable_start('w')")
    with pytest.raises(psycopg.errors.FeatureNotSupported, match="NOTIFY"):
        operator.execute("PREPARE TRANSACTION 'from sql'")
    assert await durable.workflows() == []


async def test_a_transaction_without_notifications_can_be_prepared(durable, operator):
    operator.execute("BEGIN; SET LOCAL durable.notify = off; SELECT durable_start('w')")
    operator.execute("PREPARE TRANSACTION 'without notify'")
    operator.execute("COMMIT PREPARED 'without notify'")
    assert [listed.workflow for listed in await durable.workflows()] == ["w"]


@pytest.mark.slow
@pytest.mark.parametrize(
    "state", ["due", "running", "sleeping", "waiting", "failed", "finished", None]
)
async def test_a_waiting_key_and_its_cancellations_store_what_python_does(durable, operator, state):
    def without_token(workflow):
        records, *rest = stored(operator, workflow)
        return [(key, key == keys.LIFE or value) for key, value, _ in records], rest

    by_python, by_sql = "job/waiting:python", "job/waiting:sql"
    if state is not None:
        await in_state(durable, by_python, state)
        await in_state(durable, by_sql, state)
    for number in range(3):
        options = {"queue": "default", "tags": {"a": number}}
        await enqueue_or_join(durable, by_python, {"n": number}, None, options)
        enqueue = "durable_enqueue('job', 'sql', %s, tags => %s)"
        assert call(operator, enqueue, f'{{"n": {number}}}', f'{{"a": {number}}}') == by_sql
        assert without_token(by_sql) == without_token(by_python)
        await cancel(durable, by_python, "why")
        call(operator, "durable_cancel(%s, 'why')", by_sql)
        assert without_token(by_sql) == without_token(by_python)


async def test_a_trigger_reindexes_after_each_update(durable, operator):
    indexed = []

    @BlockingClient("sqlite:///never-opened.db").job(name="reindex")
    async def reindex(product_id: int) -> None:
        indexed.append(call(operator, "name FROM products WHERE id = %s", product_id))
        if indexed[-1] == "broken":
            raise OSError

    operator.execute("""
        CREATE TABLE products AS SELECT 1 AS id, '' AS name;
        CREATE FUNCTION changed() RETURNS trigger LANGUAGE plpgsql AS $$
        BEGIN
            PERFORM durable_enqueue('reindex', NEW.id::text, jsonb_build_object('product_id', NEW.id),
                delay => CASE WHEN NEW.name = 'later' THEN interval '1 hour' ELSE '-1 hour' END);
            RETURN NULL;
        END $$;
        CREATE TRIGGER changed AFTER UPDATE ON products FOR EACH ROW EXECUTE FUNCTION changed()
    """)  # noqa: E501
    for names in ["a", "b"], ["broken"], ["c"], ["later", "d"]:
        for name in names:
            operator.execute("UPDATE products SET name = %s", (name,))
        await Worker(durable).settle([reindex])
    assert indexed == ["b", "broken", "c"]
    assert (await status(durable, "reindex/waiting:1")).state == "sleeping"


async def test_a_waiting_key_takes_no_lock_in_the_servers_memory(durable, operator):
    """So one statement may enqueue for every row of a table."""
    states = ["due", "waiting", "failed", "finished"]
    for state in states:
        await in_state(durable, f"job/waiting:{state}", state)
    with operator.transaction():
        for key in *states, "new":
            call(operator, "durable_enqueue('job', %s)", key)
        own = "count(*) FROM pg_locks WHERE locktype = 'advisory' AND pid = pg_backend_pid()"
        assert call(operator, own) == 0


@pytest.mark.parametrize("queue", ["default", "other"])
async def test_a_call_that_waited_for_sql_to_reopen_a_job_joins_its_run(durable, operator, queue):
    job = "job/waiting:1"
    await in_state(durable, job, "finished")
    is_awaited = (
        "EXISTS (SELECT FROM pg_locks WHERE pg_backend_pid() = ANY (pg_blocking_pids(pid)))"
    )
    with operator.transaction():
        call(operator, "durable_enqueue('job', '1', queue => %s)", queue)
        reopened, _, _ = stored(operator, job)
        joining = asyncio.create_task(enqueue_or_join(durable, job, {}, None, {"queue": "default"}))
        while not call(operator, is_awaited):  # noqa: ASYNC110
            await asyncio.sleep(0)
    await joining
    (*before_its_call, _), _, wakeups = stored(operator, job)
    assert (before_its_call, wakeups) == (reopened, [(queue, None, False)])


async def test_a_bad_waiting_key_call_is_refused(durable, operator):
    for arguments in (
        "NULL, '1'",
        "'job', NULL",
        "'job', ''",
        "'job/1', '1'",
        "'job', repeat('k', 1000)",
        "'job', '1', '[1]'",
        "'job', '1', delay => NULL",
        "'job', '1', queue => ''",
        "'job', '1', tags => '[]'",
    ):
        assert refusal(operator, f"durable_enqueue({arguments})")[0] == "22023", arguments
