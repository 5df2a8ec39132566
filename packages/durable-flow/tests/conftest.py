"""The fixtures that the folders share: jobs, databases, and the engine's probe."""

from collections.abc import AsyncGenerator

import pytest
from hold_bench import shop  # noqa: F401
from job_bench import bench, either  # noqa: F401
from tuning import tune  # noqa: F401

from durable_conformance.servers.fixtures import (  # noqa: F401
    own_postgres,
    own_redis,
    postgres_database,
    shared_postgres,
)
from probe import Probe, probing

# applications that run in processes of their own
collect_ignore = ["blocking/sites", "django/project", "django/units"]


@pytest.fixture
async def probe() -> AsyncGenerator[Probe]:
    """A checkpointer whose calls can be counted, held and broken; the test fails when it leaves
    tasks or complaints behind.
    """
    async with probing() as opened:
        yield opened


@pytest.fixture
def url_for(request, tmp_path):
    """Gives the URL of this test's database for a driver of SQLAlchemy."""

    def url(driver):
        if "sqlite" in driver:
            return f"sqlite+{driver}:///{tmp_path / 'app.db'}"
        plain = request.getfixturevalue("postgres_database")
        return plain.replace("postgresql://", f"postgresql+{driver}://")

    return url
