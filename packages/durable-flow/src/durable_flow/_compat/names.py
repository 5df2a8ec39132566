"""Maps the names that a module has lost to where each one is. They do not warn."""

FORMER = {
    "durable_flow.django.management.commands.durable_worker": {
        "Workflow": ("durable_flow:Workflow", None)
    },
    "durable_flow.fork": {
        name: (f"durable_core.history.signals:{name}", None)
        for name in ("carrier", "is_signal", "signals_in", "unread_signals")
    }
    | {
        name: (f"durable_core.history:{name}", None)
        for name in ("attempt_key", "call_of", "child_end_key", "exhausted_key", "format_1_keys")
    }
    | {
        "CODEC_NOTE": ("durable_core.history.sealing:CODEC_NOTE", None),
        "StartNote": ("durable_core.history.starts:StartNote", None),
    },
    "durable_flow.schedule": {
        "INPUT": ("durable_core.keys:INPUT", None),
        "MAX_BYTES": ("durable_core.keys:MAX_BYTES", None),
        "NotAsked": ("durable_core:NotAsked", None),
        "revive": ("durable_core:revive", None),
        "times": ("durable_flow.schedule._plan:times", None),
    },
}
