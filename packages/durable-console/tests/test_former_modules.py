"""Each module of version 0.1 still imports, with its public names."""

import importlib

import pytest

NAMES = {
    "acts": "Job Acts Act page_of",
    "axis": "Piece Axis",
    "cli": "main console_ Trouble",
    "command": "P F Trouble takes_store with_store use known print_json",
    "doctor": "Verdict Finding examined",
    "guard": "LOCAL HEADERS Guard",
    "look": "LATE SILENT STUCK FAILING Store Group Result Asking body_of moment answer_of latest "
    "all_in failed groups broken stuck asking late check_queue awaited asked results",
    "pages": "MOST_ROWS visible plain environment Bar Hour hour Alike drawn told facts "
    "worker_names",
    "reviving": "run_again",
    "seeing": "list_ show watch stats doctor schema",
    "serve": "serve",
    "steering": "answer send wake cancel_ delete revive supply fork_ sweep",
    "story": "Kind Attempt Row PassSeen Story story",
    "tables": "table workflows doing workflow record told groups stats findings",
    "telemetry": "link_to Health Telemetry",
    "web": "log Site console",
    "words": "STATES INVISIBLE spelled shortened cut count grouped length tick distance relative "
    "at exact as_text value_of choices headline pattern moment_of",
}


@pytest.mark.parametrize("name", NAMES)
def test_a_module_has_its_former_names(name):
    module = importlib.import_module(f"durable_console.{name}")
    assert [one for one in NAMES[name].split() if not hasattr(module, one)] == []
