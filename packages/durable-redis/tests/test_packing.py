"""What a command may be made of."""

from enum import IntEnum

from durable_redis._connection import packed


def test_a_subclass_of_int_is_sent_as_its_digits() -> None:
    """An application may keep its limits in an enum."""

    class Most(IntEnum):
        FEW = 3

    assert packed(b"\xff", "é", Most.FEW) == packed(b"\xff", "é", 3)
