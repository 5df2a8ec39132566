"""The SQL functions of Postgres beside a worker of 0.3."""

import subprocess
import sys

import psycopg
import pytest

import durable_core
from conformance.compatibility import from_sql
from conformance.compatibility.cases import case_in_turn
from conformance.compatibility.releases import OF_CURRENT_FORMAT, ROOT
from durable_conformance import servers
from durable_conformance.servers.fixtures import or_say_so

CASES = [
    case_in_turn(one, "postgres") for one in OF_CURRENT_FORMAT if one.version.startswith("0.3.")
]


@pytest.fixture
def url():
    with or_say_so(servers.shared("postgres")) as server, servers.fresh_database(server) as given:
        yield given


@pytest.fixture
async def caller(url):
    """A connection to a store that a current program has opened without a codec."""
    async with durable_core.open(url):
        pass
    with psycopg.connect(url, autocommit=True) as connection:
        yield connection


def run_old_worker(checkout, url, codec):
    command = [sys.executable, "-m", from_sql.__name__, url, codec]
    subprocess.run(command, cwd=ROOT, env=checkout.environment(), check=True)


@pytest.mark.parametrize("release", CASES)
async def test_an_old_worker_runs_what_sql_writes(release, checkout, caller, url):
    caller.execute("""
        SELECT durable_start('order/1', '7', tags => '{"a": 1}'), durable_start('order/2', '8');
        SELECT durable_signal('order/1', 'paid', 'true', 'e'), durable_send('order/1', '"book"');
        SELECT durable_cancel('order/2', 'withdrawn')
    """)
    run_old_worker(checkout(release), url, "default")
    ends = (
        "SELECT * FROM durable_status('order/1') UNION ALL SELECT * FROM durable_status('order/2')"
    )
    assert caller.execute(ends).fetchall() == [
        ("finished", [7, True, "book"], None, None),
        ("cancelled", None, "withdrawn", None),
    ]


@pytest.mark.parametrize("release", CASES)
async def test_the_codec_of_an_old_worker_is_recognized(release, checkout, caller, url):
    run_old_worker(checkout(release), url, "hiding")
    for name in "another/1", "order/1", "unheard of":
        with pytest.raises(psycopg.Error, match="the store has a codec"):
            caller.execute("SELECT durable_start(%s)", (name,))
