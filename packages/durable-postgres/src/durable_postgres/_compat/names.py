"""Maps the names that a module has lost to where each one is. They do not warn."""

_SQL = {"sql": ("durable_postgres.sql", None)}

FORMER = {
    "durable_postgres.checkpointer": _SQL,
    "durable_postgres.durable": {**_SQL, "schema": ("durable_postgres.schema", None)},
    "durable_postgres.effect": _SQL,
    "durable_postgres.scheduler": _SQL,
}
