"""Outside the runtime, only its `history.reader` says what the engine's records mean."""

import ast
from pathlib import Path

ROOT = Path(__file__).parents[2]
FOLDERS = (
    "durable-flow/src/durable_flow",
    "durable-console/src/durable_console",
    "durable-ai/src/durable_ai",
)
RUNTIME = ROOT / "packages/durable-flow/src/durable_flow/runtime"

# The constants of `durable_core.keys` for the order, cancellations, attempts and failures.
KEYS = {
    *("ORDER", "ASKED", "ANSWERED", "FORMAT", "SKIPPED", "UNSEEN"),
    *("CANCELLED", "TOLD", "CUT_SHORT", "WENT_ON", "FAILED_AT", "FAILED_SINCE_CANCEL"),
    *("AGAIN", "BACKGROUND", "REVIVABLE", "FAILED", "START", "UNTIL"),
}
# The functions of `durable_flow.runtime.history` that read those records.
FUNCTIONS = {
    *("attempt_count", "attempt_key", "attempt_keys", "next_attempt_key", "read_attempt"),
    *("last_attempt", "next_attempt_due", "exhausted_key", "failure_key", "is_outcome_unknown"),
    *("cancellation_point", "cancellation_warnings", "is_cancellation_pending"),
    *("format_1_keys", "truncate_order"),
}
SOURCES = ("durable_core", "durable_flow.runtime")  # of both kinds of names

OF_SAGAS = ("durable_flow/_saga/", "durable_flow/saga.py")
ALLOWED = {
    # `crash_everywhere` edits the order
    "testing/_order_records.py": {"ORDER"},
    # the line of an entity is not replayed: it writes this key itself, for a restart to see
    "_line/lines.py": {"CANCELLED"},
    "_line/held_up.py": {"CANCELLED"},
    # a request that has begun its cleanup no longer ignores a `cancel`
    "_records/roles.py": {"CANCELLED"},
    # the labels in the log of raw records
    "_cli/tables.py": {"AGAIN", "FAILED", "START", "UNTIL"},
    # the key in an observer's `StepRecorded`, which is no history
    "durable_console/telemetry.py": {"FAILED"},
    # a graph stores no order
    "graph/_verifying.py": {"ORDER"},
}


def raw_readers_in(code):
    found = set()
    for node in ast.walk(ast.parse(code)):
        if isinstance(node, ast.ImportFrom) and (node.module or "").startswith(SOURCES):
            names = {alias.name for alias in node.names}
            found |= names & (KEYS if node.module == "durable_core.keys" else FUNCTIONS)
        elif isinstance(node, ast.Attribute) and isinstance(node.value, ast.Name):
            found |= {node.attr} & {"keys": KEYS, "history": FUNCTIONS}.get(node.value.id, set())
    return found


def test_no_layer_reads_the_records_of_the_engine_by_itself():
    files = [file for folder in FOLDERS for file in (ROOT / "packages" / folder).rglob("*.py")]
    found = {
        "/".join(file.parts[-2:]): names
        for file in files
        if RUNTIME not in file.parents and not any(saga in file.as_posix() for saga in OF_SAGAS)
        if (names := raw_readers_in(file.read_text("utf-8")))
    }
    assert found == ALLOWED, "ask a `Reader`, or in flow and the console an `Inspection`"


def test_each_way_to_read_a_record_is_noticed():
    code = """
from durable_flow.runtime.history import read_attempt
from durable_core.keys import TOLD
keys.ORDER in records or history.failure_key(records, step) or call.last_attempt
"""
    assert raw_readers_in(code) == {"read_attempt", "TOLD", "ORDER", "failure_key"}
