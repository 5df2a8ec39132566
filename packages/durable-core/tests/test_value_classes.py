"""Which subclasses of `contract.Value` become dataclasses by themselves."""

from dataclasses import FrozenInstanceError, dataclass

import pytest

from durable_core.contract import Failed, Value


class Event(Value):
    workflow: str


class StepEvent(Event):
    key: str


def test_a_subclass_in_the_package_of_its_root_is_a_frozen_dataclass():
    event = StepEvent("order/1", "charge")
    assert vars(event) == {"workflow": "order/1", "key": "charge"}
    with pytest.raises(FrozenInstanceError):
        event.key = "refund"


def test_a_subclass_in_another_package_may_use_the_decorator():
    @dataclass(frozen=True)
    class Declined(Failed):
        code: int = 0

    assert Declined("no funds", code=51).code == 51
