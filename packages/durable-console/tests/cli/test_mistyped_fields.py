"""A field that an operator has mistyped is refused by its class, and never gets its default."""

from dataclasses import dataclass

import pytest

from asking import ask
from durable_core import NotParsed
from durable_core.contract import Finished
from durable_flow import BlockingClient, workflow
from durable_flow.fork import fork
from durable_flow.inbox import Inbox
from durable_flow.runtime import Again, Run, Worker, answer, result, send, start, status

TYPO = '{"plan": "pro", "seat": 20}'
REFUSAL = "'seat', which is not a field of Upgrade, so 'seats' would get its default: write 'seats'"


@dataclass
class Upgrade:
    plan: str
    seats: int = 1


@dataclass
class Plan:
    """`Upgrade` before a deploy has added `seats`."""

    plan: str


@dataclass
class Widened:
    plan: str
    seats: int = 1
    seat: int = 0


async def book(upgrade: Upgrade) -> int:
    return upgrade.seats


async def reads_input(run: Run) -> int:
    return await run.step("book", book, await run.input(Upgrade))


@workflow(name="team")
def declares_input(run, upgrade: Upgrade) -> int:
    return upgrade.seats


@BlockingClient("sqlite:///unused.db").job(name="team")
async def takes_argument(note: str, upgrade: Upgrade) -> int:
    return upgrade.seats


@dataclass
class Checked:
    """Its constructor is the application's code, which a plain job runs in its own thread."""

    upgrade: Upgrade

    def __post_init__(self):
        assert self.upgrade.seats > 0


@BlockingClient("sqlite:///unused.db").job(name="team")
def builds_in_thread(order: Checked) -> int:
    return order.upgrade.seats


def receiving(kind):
    async def team(run: Run) -> str:
        (entry,) = await run.receive("read", kind, after=None)
        await run.awaiting("go", bool)
        return entry.value.plan

    return team


def starting_with(kind):
    async def team(run: Run) -> str:
        given = await run.input(kind)
        await run.awaiting("go", bool)
        return given.plan

    return team


async def work(desk, function, of="team/1"):
    """Returns the workflow's result, or else the reason of its failure, or else `None`."""
    await Worker(desk.store).settle({"team": function})
    ended = await result(desk.store, of)
    return ended.value if isinstance(ended, Finished) else (await status(desk.store, of)).reason


@pytest.mark.parametrize(
    ("function", "typed"),
    [
        (reads_input, TYPO),
        (declares_input, TYPO),
        (takes_argument.workflow, f'{{"upgrade": {TYPO}, "note": ""}}'),
        (builds_in_thread.workflow, f'{{"order": {{"upgrade": {TYPO}}}}}'),
    ],
)
async def test_an_input_with_a_typo_is_refused_until_it_is_corrected(desk, function, typed):
    await desk.cli("start", "team/1", typed)
    assert f"{REFUSAL}. Delete the workflow, and start it again" in await work(desk, function)
    await desk.cli("retry", "team/1")
    assert REFUSAL in await work(desk, function)
    assert "life:mistyped" not in await desk.cli("show", "team/1")
    await desk.cli("delete", "team/1", "--yes")
    await desk.cli("start", "team/1", typed.replace("seat", "seats"))
    assert await work(desk, function) == 20


async def test_the_start_form_marks_its_input_too(desk):
    form = {"workflow": "team/1", "value": TYPO}
    await ask(desk.site, "/start", form, sec_fetch_site="same-origin")
    assert REFUSAL in await work(desk, reads_input)


async def test_twin_other_unknown_fields_pass(desk, caplog):
    await desk.cli("start", "team/1", '{"plan": "pro", "seat": 3, "seats": 20, "ticket": 7}')
    assert await work(desk, reads_input) == 20
    assert not [record for record in caplog.records if record.levelname == "WARNING"]


def parse_upgrade(stored):
    return Upgrade(stored["plan"], seats=stored["seat"])


@pytest.mark.parametrize("before", [parse_upgrade, Upgrade])
@pytest.mark.parametrize("reading", [starting_with, receiving])
async def test_twin_a_parser_function_may_rename_a_field(desk, reading, before):
    await desk.cli("start", "team/1", TYPO)
    await desk.cli("send", "team/1", TYPO)
    assert bool(await work(desk, reading(before))) == (before is Upgrade)
    await desk.cli("retry", "team/1")
    assert not await work(desk, reading(parse_upgrade))
    await answer(desk.store, "team/1", "go", True)
    assert await work(desk, reading(parse_upgrade)) == "pro"


async def test_twin_an_input_from_code_passes_also_after_a_repeat_by_hand(desk):
    await start(desk.store, "team/1", {"plan": "pro", "seat": 20})
    assert "was started before with this input" in await desk.cli("start", "team/1", TYPO)
    assert await work(desk, reads_input) == 1


async def test_twin_the_input_of_again_is_from_code_also_in_a_fork(desk):
    async def team(run: Run) -> int | Again[object]:
        upgrade = await run.input(Upgrade)
        if upgrade.plan == "free":
            return Again({"plan": "pro", "seat": 20})
        return await run.step("book", book, upgrade)

    await desk.cli("start", "team/1", '{"plan": "free"}')
    assert await work(desk, team) == 1
    await fork(desk.store, "team/1", "team/2", before="book")
    assert await work(desk, team, of="team/2") == 1


async def test_twin_a_deploy_does_not_stop_a_workflow_that_has_read_its_input(desk):
    await desk.cli("start", "team/1", TYPO)
    assert not await work(desk, starting_with(Plan))
    await desk.cli("wake", "team/1")
    assert not await work(desk, starting_with(Upgrade))
    await answer(desk.store, "team/1", "go", True)
    assert await work(desk, starting_with(Upgrade)) == "pro"


async def test_twin_a_deploy_does_not_stop_a_plain_job_that_has_been_tried(desk):
    @BlockingClient("sqlite:///unused.db").job(name="team")
    def before_deploy(order: object) -> int:
        raise ConnectionError("down")

    await desk.cli("start", "team/1", f'{{"order": {{"upgrade": {TYPO}}}}}')
    assert "down" in await work(desk, before_deploy.workflow)
    await desk.cli("retry", "team/1")
    assert await work(desk, builds_in_thread.workflow) == 1


async def test_twin_a_workflow_that_an_earlier_release_has_begun_goes_on(desk):
    await desk.cli("start", "team/1", TYPO)
    await desk.store.checkpointer.supply("team/1", "book", 1)
    assert await work(desk, reads_input) == 1


async def test_a_caught_refusal_is_replayed_also_in_a_fork(desk):
    async def team(run: Run) -> str:
        try:
            await run.input(Upgrade)
        except NotParsed:
            await run.now("rejected")
            await run.step("tell", book, Upgrade("none"))
            return "rejected"
        return "booked"

    await desk.cli("start", "team/1", TYPO)
    assert await work(desk, team) == "rejected"
    await fork(desk.store, "team/1", "team/2", before="tell")
    assert await work(desk, team, of="team/2") == "rejected"


async def test_a_message_with_a_typo_is_refused_until_the_type_is_widened(desk):
    await start(desk.store, "team/1", None)
    await desk.cli("send", "team/1", TYPO)
    assert f"{REFUSAL}. The message is kept" in await work(desk, receiving(Upgrade))
    await desk.cli("retry", "team/1")
    assert REFUSAL in await work(desk, receiving(Upgrade))
    await desk.cli("retry", "team/1")
    await work(desk, receiving(Widened))
    await answer(desk.store, "team/1", "go", True)
    assert await work(desk, receiving(Widened)) == "pro"


async def test_twin_a_deploy_does_not_stop_a_workflow_that_has_read_a_message(desk):
    await start(desk.store, "team/1", None)
    await desk.cli("send", "team/1", TYPO)
    await work(desk, receiving(Plan))
    await answer(desk.store, "team/1", "go", True)
    assert await work(desk, receiving(Upgrade)) == "pro"


async def test_an_inbox_skips_each_typo_and_takes_what_code_has_sent(desk):
    async def team(run: Run) -> list[int]:
        seats = []
        inbox = Inbox(run, "upgrades", Upgrade, lambda entry: seats.append(entry.value.seats))
        with pytest.raises(NotParsed, match=REFUSAL):
            await inbox.read()
        return seats

    await start(desk.store, "team/1", None)
    for typed in TYPO, '{"plan": "pro", "seats": 5}', TYPO:
        await desk.cli("send", "team/1", typed)
    await send(desk.store, "team/1", {"plan": "pro", "seat": 20, "by_hand": True})
    assert await work(desk, team) == [5, 1]


async def test_an_answer_with_a_typo_is_refused(desk):
    async def team(run: Run) -> None:
        await run.awaiting("ok", Upgrade)

    await start(desk.store, "team/1", None)
    await Worker(desk.store).settle({"team": team})
    said = await desk.cli("answer", "team/1", "ok", '{"plan": "pro", "seat": 20}')
    assert "'seat' is not a field: write 'seats'" in said


@pytest.mark.parametrize(
    ("earlier", "typed"),
    [
        ({"include_tags": ["a"]}, '{"exclude_tags": ["b"]}'),
        ({"stock": {"shirt-m": 1}}, '{"stock": {"shirt-l": 1}}'),
    ],
)
async def test_twin_a_field_may_resemble_one_of_an_earlier_run(desk, earlier, typed):
    await start(desk.store, "export/1", earlier)
    await send(desk.store, "export/1", earlier)
    assert await desk.cli("send", "export/1", typed) == "sent\n"
    form = {"workflow": "export/2", "value": typed}
    assert (await ask(desk.site, "/start", form, sec_fetch_site="same-origin")).status == 303
    await start(desk.store, "import/1", earlier)
    assert await desk.cli("start", "import/2", typed) == "import/2 started\n"
