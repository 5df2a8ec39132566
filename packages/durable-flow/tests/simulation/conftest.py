from durable_conformance.servers.fixtures import (  # noqa: F401 - fixtures
    postgres_database,
    shared_postgres,
    shared_redis,
)
