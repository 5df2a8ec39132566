"""Which writes of a pass renew its claim, and how often the claim is written."""

from collections.abc import Awaitable, Callable
from datetime import timedelta

import pytest
from claiming import claim_when_free

from durable_core.backend.microseconds import micros, moment
from durable_core.contract import Pass
from durable_sqlite import SqliteCheckpointer, SqliteDurable, _transaction

LONG = timedelta(hours=1)


@pytest.fixture
def checkpointer(durable: SqliteDurable) -> SqliteCheckpointer:
    return durable.checkpointer


# ------------------------------------------------------------------------------------ signs of life


class Clock:
    """The store's clock, moved by hand."""

    def __init__(self) -> None:
        self.now = _transaction.clock()

    def __call__(self) -> int:
        return self.now

    def advance(self, duration: timedelta) -> None:
        self.now += micros(duration)


@pytest.fixture
def clock(monkeypatch: pytest.MonkeyPatch) -> Clock:
    by_hand = Clock()
    monkeypatch.setattr(_transaction, "clock", by_hand)
    return by_hand


WRITES: dict[str, Callable[[SqliteCheckpointer, Pass, int], Awaitable[object]]] = {
    "transact again": lambda checkpointer, holder, number: checkpointer.transact(
        holder, "k", lambda _cursor: 1
    ),
    "extend": lambda checkpointer, holder, number: checkpointer.extend(holder, LONG, LONG / 10),
}


@pytest.mark.parametrize("write", WRITES)
async def test_record_live_keeps_the_claim(
    checkpointer: SqliteCheckpointer, clock: Clock, write: str
) -> None:
    """[CKP-TRANSACT-LIVE] A repeated transact and an extension count; a supply does not."""
    holder = await claim_when_free(checkpointer, alive=LONG / 10)
    for number in range(9):
        clock.advance(LONG / 15)
        assert await checkpointer.claim("w", LONG, LONG) is None
        await WRITES[write](checkpointer, holder, number)
    for number in range(9):
        await checkpointer.supply("w", f"s{number}", 1)
        clock.advance(LONG / 80)
    assert await checkpointer.claim("w", LONG, LONG) is not None


async def test_record_live_counts_from_a_third_of_the_window(
    checkpointer: SqliteCheckpointer, clock: Clock
) -> None:
    """[CKP-RECORD-LIVE] It is left out while the last one is younger than a third of the window,
    and not afterwards.
    """
    holder = await claim_when_free(checkpointer, budget=LONG * 10, alive=LONG)
    signs: list[timedelta] = []
    for number in range(30):
        clock.advance(LONG / 10)
        await checkpointer.record(holder, f"k{number}", 1)
        rows = await checkpointer.connection.read(
            lambda tx: tx.execute("SELECT seen FROM workflow_claim").fetchall()
        )
        signs.append(moment(clock.now) - moment(rows[0][0]))
    assert max(signs) < LONG / 3
    assert sum(sign < timedelta(seconds=1) for sign in signs) == 7


async def test_record_live_revives_a_lapsed_claim_and_no_released_one(
    checkpointer: SqliteCheckpointer, clock: Clock
) -> None:
    """[CKP-RECORD-LAPSED] [CKP-RELEASE-FINAL] Writing after the lapse takes it back; writing after
    the release does not.
    """
    holder = await claim_when_free(checkpointer, alive=LONG / 10)
    clock.advance(LONG / 5)
    assert (await checkpointer.record(holder, "k", 1)).first
    assert await checkpointer.claim("w", LONG, LONG) is None
    await checkpointer.release(holder)
    assert (await checkpointer.record(holder, "l", 1)).first
    assert await checkpointer.claim("w", LONG, LONG) is not None


async def test_record_live_is_left_out_while_the_last_sign_is_young(
    durable: SqliteDurable, statements: list[str]
) -> None:
    """[CKP-RECORD-LIVE] A plain step is one insert beside one select; the claim is written once a
    third of the window.
    """
    holder = await claim_when_free(durable.checkpointer)
    await durable.checkpointer.record(holder, "first", 1)
    del statements[:]
    await durable.checkpointer.record(holder, "k", 1)
    verbs = [statement.split()[0] for statement in statements]
    assert verbs == ["BEGIN", "INSERT", "COMMIT"]
