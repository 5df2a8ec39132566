"""The tests in this folder always run on the new engine."""

import pytest


@pytest.fixture(autouse=True)
def _on_the_new_engine(new_engine):
    pass
