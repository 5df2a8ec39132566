"""Maps the names that a module has lost to where each one is. They do not warn."""

_SQL = {"sql": ("durable_postgres.sql", None)}
_FENCED = {"FENCED": ("durable_postgres.effect:FENCED", None)}

FORMER = {
    "durable_postgres.checkpointer": {**_SQL, **_FENCED},
    "durable_postgres.durable": {**_SQL, **_FENCED, "schema": ("durable_postgres.schema", None)},
    "durable_postgres.effect": _SQL,
    "durable_postgres.scheduler": _SQL,
}
