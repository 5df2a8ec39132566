"""The fixture with which the tests of typed values run a step."""

from collections.abc import AsyncGenerator

import pytest

from probe import Probe, probing


@pytest.fixture
async def probe() -> AsyncGenerator[Probe]:
    async with probing() as opened:
        yield opened
