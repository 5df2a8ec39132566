"""The modules of a release that have moved within core are found at their former paths."""

import importlib
import pickle
import subprocess
import sys
from datetime import timedelta
from unittest import mock

import pytest

import durable_core
from durable_core import Retry

MOVED = {
    "answer_types": "client.answer_types",
    "caching": "run.caching",
    "current": "run.current",
    "deprecation": "backend.deprecation",
    "drivers": "backend.drivers",
    "home": "backend.loop_guard",
    "limiting": "execution.limits",
    "messages": "history.messages",
    "progress": "run._progress",
    "replaying": "execution.replay_check",
    "sealing": "history.sealing",
    "signalling": "history.signals",
    "sizes": "backend.sizes",
    "starting": "history.starts",
    "tagging": "history.tags",
    "transactional": "execution.transactional",
    "urls": "backend.urls",
}

# What a bare `import durable_core` of any release has loaded, except the deprecated `outcome`
ATTRIBUTES = (
    "asking bulk client codec contract deprecation errors history keys messages parsing run "
    "sealing signalling sizes starting tagging urls"
)


def run_python(program):
    done = subprocess.run(
        [sys.executable, "-W", "error", "-c", program], capture_output=True, text=True, timeout=120
    )
    assert done.returncode == 0, done.stderr
    return done.stdout


@pytest.mark.parametrize(("old", "new"), MOVED.items())
def test_the_former_path_is_the_current_module(old, new):
    """So a patch of either applies to both. A warning would fail this test."""
    former = importlib.import_module(f"durable_core.{old}")
    assert former is importlib.import_module(f"durable_core.{new}")
    assert getattr(durable_core, old) is former


@pytest.mark.parametrize(
    ("module", "names"), [("asking", {"ask"}), ("bulk", {"start_many", "workflows"})]
)
def test_a_star_import_of_a_joined_module_takes_no_more_than_it_did(module, names):
    taken = {}
    exec(f"from durable_core.{module} import *", taken)
    del taken["__builtins__"]
    assert taken == {name: getattr(durable_core, name) for name in names}


def test_a_star_import_of_the_client_takes_what_its_functions_return_and_raise():
    taken = {}
    exec("from durable_core.client import *", taken)
    for name in ("result", "Finished", "Failed", "Listed", "NotAsked"):
        assert taken[name] is getattr(durable_core, name)


def test_a_name_that_a_module_only_imported_is_not_listed_and_can_be_patched():
    history = durable_core.history
    assert "CANCEL" not in dir(history)
    with mock.patch("durable_core.history.CANCEL", "other:"):
        assert history.CANCEL == "other:"
    assert history.CANCEL == durable_core.keys.CANCEL
    assert not hasattr(history, "UNKNOWN")


def test_the_modules_that_a_release_loaded_are_attributes_after_a_bare_import():
    run_python(f"""
import types, warnings
import durable_core

for name in {ATTRIBUTES!r}.split():
    assert name in dir(durable_core), name
    assert isinstance(getattr(durable_core, name), types.ModuleType), name
warnings.simplefilter("ignore")
assert durable_core.outcome.Blocked is durable_core.Blocked
""")


def test_a_retry_that_a_release_has_pickled_is_read():
    retry = Retry(first=timedelta(seconds=2), attempts=3)
    current = pickle.dumps(retry, protocol=0)
    former = current.replace(Retry.__module__.encode(), b"durable_core._backoff")
    assert former != current
    assert pickle.loads(former) == retry


def test_the_source_uses_no_former_path():
    program = """
import importlib, pathlib, sys
import durable_core

folder = pathlib.Path(durable_core.__file__).parent
for file in folder.glob("*/**/*.py"):
    parts = file.relative_to(folder.parent).with_suffix("").parts
    if "_compat" not in parts:
        importlib.import_module(".".join(parts).removesuffix(".__init__"))
print(*sys.modules)
"""
    assert {f"durable_core.{old}" for old in (*MOVED, "asking", "bulk")}.isdisjoint(
        run_python(program).split()
    )
