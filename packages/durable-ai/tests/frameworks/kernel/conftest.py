"""The tests in this folder always run on the new engine."""

import pytest
from services import Services


@pytest.fixture(autouse=True)
def _on_the_new_engine(new_engine):
    pass


@pytest.fixture
def w():
    return Services()
