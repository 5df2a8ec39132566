"""The tests in this folder state the rules of the new engine, and always run on it."""

import pytest
from services import Services


@pytest.fixture(autouse=True)
def _on_the_new_engine(new_engine):
    pass


@pytest.fixture
def w():
    return Services()
