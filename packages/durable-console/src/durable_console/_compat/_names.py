"""Maps the names that a module has lost to where each one is. They do not warn."""

_STATE = {"State": ("durable_core.contract:State", None)}

FORMER = {
    "durable_console._cli.tables": {
        "Failure": ("durable_core.contract:Failure", None),
        "workflow": ("durable_console._compat._workflow_text:workflow", None),
    },
    "durable_console._cli.without_catalog": {
        **_STATE,
        "Listed": ("durable_core.contract:Listed", None),
        "Sealer": ("durable_core.history.sealing:Sealer", None),
        "Written": ("durable_core.contract:Written", None),
        "keys": ("durable_core.keys", None),
        "print_json": ("durable_console._cli.options:print_json", None),
        "tables": ("durable_console._cli.tables", None),
    },
    "durable_console._web": {**_STATE, "Axis": ("durable_console._web.axis:Axis", None)},
    "durable_console._web.pages": {
        "answer_type": ("durable_core.client.answer_types:answer_type", None),
    },
    "durable_console.doctor": _STATE,
    "durable_console.telemetry": {"Queues": ("durable_core.contract:Queues", None)},
}
