"""A bank on the desk's store."""

import pytest
from bank import Bank


@pytest.fixture
def bank(desk):
    return Bank(desk.store, desk.clock)
