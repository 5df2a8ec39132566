"""Each module of a release still imports, with its public names."""

import importlib
import subprocess
import sys

import pytest

from durable_console._cli import options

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


SUBMODULES = {
    "cli.application": "load imported is_codec",
    "cli.bulk": "cancel_",
    "cli.filters": "Filters",
    "cli.limits": "limits",
    "cli.listing": "list_",
    "cli.options": "Trouble",
    "cli.queues": "queues",
    "cli.read": "show",
    "cli.replay": "replay",
    "cli.schedules": "schedules",
    "cli.serve": "serve",
    "cli.tables": "table",
    "cli.without_catalog": "show_from_history",
    "cli.worker": "worker",
    "cli.write": "start",
    "web.answer_form": "has_fields",
    "web.audit": "record",
    "web.axis": "Axis",
    "web.filters": "read_filter",
    "web.forms": "Acts",
    "web.guard": "Guard",
    "web.manage": "Management",
    "web.pages": "environment",
}


@pytest.mark.parametrize("name", SUBMODULES)
def test_a_submodule_of_0_2_is_the_private_module_and_not_a_copy(name):
    module = importlib.import_module(f"durable_console.{name}")
    assert module.__name__.startswith("durable_console._")
    assert sys.modules[module.__name__] is module
    assert [one for one in SUBMODULES[name].split() if not hasattr(module, one)] == []


def test_a_patch_of_the_former_path_changes_the_real_module(monkeypatch):
    monkeypatch.setattr("durable_console.cli.options.has_catalog", "patched")
    assert options.has_catalog == "patched"


@pytest.mark.slow
@pytest.mark.parametrize(
    "program",
    [
        "from durable_console.cli import main; main(['--help'])",  # the script that 0.2 installed
        "from durable_console.cli.worker import worker as w; import durable_console as d;"
        "assert d.cli.worker is w",
        "import durable_console.web.guard as g, durable_console._web.guard as h; assert g is h",
        "import durable_console as d; d.cli.options.Trouble, d.web.audit.log, d.words.count",
    ],
)
def test_a_former_path_works_as_the_first_import_of_a_process(program):
    done = subprocess.run([sys.executable, "-Werror", "-c", program], capture_output=True)
    assert (done.returncode, done.stderr) == (0, b"")
