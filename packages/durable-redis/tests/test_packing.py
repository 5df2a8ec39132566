"""A subclass of `int`, `float`, `str` or `bytes` is sent as its value, however it prints."""

from datetime import timedelta
from enum import Enum, IntEnum, IntFlag, StrEnum

import pytest

from durable_core.contract import Slot
from durable_redis import LuaEffect
from durable_redis._connection import packed

HOUR = timedelta(hours=1)

Status = IntEnum("Status", {"PAID": 2})
Access = IntFlag("Access", ["READ", "WRITE"])
Stage = StrEnum("Stage", {"NEW": "new"})
# These print as `Few.ONE`, also with `str`.
Few = Enum("Few", {"ONE": 1}, type=int)
Tax = Enum("Tax", {"FULL": 0.19}, type=float)
Raw = Enum("Raw", {"MARK": b"mark"}, type=bytes)
Text = Enum("Text", {"CITY": "Köln", "KEY": "{shop}/city", "DUE": "due"}, type=str)


class Float64(float):
    """Prints as numpy's does."""

    def __repr__(self) -> str:
        return f"np.float64({float(self)})"


@pytest.mark.parametrize(
    ("argument", "sent"),
    [
        (Status.PAID, "2"),
        (Access.READ | Access.WRITE, "3"),
        (Few.ONE, "1"),
        (Tax.FULL, "0.19"),
        (Float64(1.5), "1.5"),
        (Stage.NEW, "new"),
        (Text.CITY, "Köln"),
        (Raw.MARK, "mark"),
        (2**70, "1180591620717411303424"),
        (2.0, "2.0"),
    ],
)
async def test_a_lua_step_receives_the_value(durable, holder, argument, sent):
    effect = LuaEffect("return cjson.encode(ARGV[1])", [], [argument])
    assert await durable.checkpointer.transact(holder, "echo", effect) == sent


def test_a_key_is_sent_as_its_value():
    assert LuaEffect("", [Text.KEY, Raw.MARK]).wire_keys() == [b"{shop}/city", b"mark"]


@pytest.mark.parametrize("argument", [True, None, Enum("Plain", ["ONE"]).ONE])
def test_a_lua_step_refuses_what_is_neither_a_number_nor_a_text(argument):
    with pytest.raises(TypeError, match="sends str, bytes, int and float"):
        LuaEffect("", [], [argument]).wire_args()


@pytest.mark.parametrize("one", [Few.ONE, True, Float64(1)])
async def test_a_number_of_slots_or_entries_counts_as_its_value(durable, holder, one):
    assert await durable.acquire(holder, [Slot("stock", "first", one)], HOUR) is None
    assert await durable.checkpointer.enter(holder, "stock", "second", most=one) is not None
    assert await durable.checkpointer.publish(holder, "progress", ["half"], keep=one)


async def test_the_options_of_a_read_count_as_their_values(durable):
    for workflow in "ab":
        await durable.arrive(workflow, "input", 1)
    (listed,) = await durable.workflows(state=Text.DUE, limit=Few.ONE)
    assert listed.workflow == "a"
    for message in "first", "last":
        await durable.deliver("a", message)
    assert [*(await durable.checkpointer.excerpt("a", [], last=Few.ONE)).values()] == ["last"]


def test_a_subclass_of_int_does_not_change_the_rest_of_its_command():
    assert packed(b"\xff", "é", Text.CITY, Status.PAID) == packed(b"\xff", "é", "Köln", 2)
