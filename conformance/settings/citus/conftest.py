"""One cluster for all tests of this folder."""

import pytest

from conformance.settings.citus.shop import Shop
from durable_conformance import servers
from durable_conformance.servers.fixtures import or_say_so
from durable_postgres._schema import printed

SETTINGS = {
    "shared_preload_libraries": "citus,pg_stat_statements",
    "pg_stat_statements.track": "all",
    "citus.recover_2pc_interval": "-1",  # it would empty pg_dist_transaction
}


@pytest.fixture(scope="package")
def cluster():
    with or_say_so(servers.citus(settings=SETTINGS)) as given:
        given.coordinator.query("CREATE EXTENSION pg_stat_statements")
        yield given


@pytest.fixture
def empty(cluster):
    return Shop(cluster)


@pytest.fixture(scope="package")
def distributed(cluster):
    shop = Shop(cluster)
    shop.query(printed(shop.schema, layout="citus"))
    shop.add_tables()
    return shop


@pytest.fixture
def shop(distributed):
    """The shared store in the Citus layout, without workflows."""
    for table in ("queue", "checkpoint", "claim", "priority", "tag", "sent", "waiting"):
        distributed.query(f"DELETE FROM {distributed.schema}.workflow_{table}")
    return distributed
