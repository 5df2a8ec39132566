"""`from durable_flow import …` has what an application needs."""

import pkgutil
import re
import subprocess
import sys
from inspect import getmembers, ismodule
from pathlib import Path
from unittest import mock

import pytest

import durable_flow
import durable_flow.runtime

PAGE = Path(__file__).parents[3] / "docs/reference/api.md"


def exported_names():
    return {name for name, _ in getmembers(durable_flow, is_no_module) if name[0] != "_"}


def is_no_module(value):
    return not ismodule(value)


def test_the_reference_lists_each_name():
    table = re.search(r"\| Task \| Names \|\n(.+\n)+", PAGE.read_text("utf-8"))[0]
    assert sorted(re.findall(r"`(\w+)`", table)) == sorted(exported_names())


def test_no_name_hides_a_module():
    modules = {module.name for module in pkgutil.iter_modules(durable_flow.__path__)}
    assert {"schedule", "debounce", "fork", "workflows"} <= modules
    assert not modules & exported_names()


def test_twin_a_star_import_leaves_the_names_of_a_program():
    names = {"Retry": "mine"}
    exec("from durable_flow import *", names)
    assert names.pop("Retry") == "mine"
    assert names.keys() == {"__builtins__", "Workflow", "workflow"}


def test_twin_importing_the_package_loads_no_other_module():
    program = "import sys, durable_flow; print(*sys.modules)"
    loaded = subprocess.check_output([sys.executable, "-c", program], text=True).split()
    own = {name for name in loaded if name.startswith("durable")}
    for_pickles = {"durable_flow._former_paths", "durable_core.client.answer_types"}
    for_names = {"durable_core", "durable_core._exports", "durable_core.engines"}
    assert own == {"durable_flow", "durable_core.engines.exports", *for_names, *for_pickles}


@pytest.mark.parametrize("target", ["durable_flow.runtime.serve", "durable_flow.serve"])
def test_a_patch_applies_and_ends(target):
    real = durable_flow.runtime.serve
    with mock.patch(target) as replacement:
        assert durable_flow.serve is replacement
    assert durable_flow.serve is real


def test_an_unknown_name_is_refused():
    with pytest.raises(ImportError, match="Retries"):
        exec("from durable_flow import Retries", {})
