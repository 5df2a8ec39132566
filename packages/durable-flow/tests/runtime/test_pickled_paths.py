"""A codec that pickles has stored these paths, so each has to stay importable."""

import pickle
import subprocess
import sys

import pytest

from durable_core import Retry
from durable_flow.runtime import Again
from durable_flow.runtime._engine.suspension import Ended
from durable_flow.runtime.execution import PassResult
from durable_flow.runtime.execution.limits import Held

IN_CORE = {
    "_backoff": "Retry Forever",
    "_engine.again": "Again",
    "_engine.retry": "Retry Forever",
    "_values.notes": "NotedDict NotedList NotedStr NotedInt NotedFloat",
    "history._details": "_Carried _FailedWithDetails _Undecoded",
    "run": "Again",
}
THROUGH_FLOW = {
    "_engine.passes": "PassResult",
    "_engine.suspension": "Ended",
    "_operations.holds": "Held",
    "client.answer_types": "AnswerField AnswerType",
    "events": "GaveUp PassEnded StepRecorded",
    "execution": "Blocked Completed Sleeping",
    "execution._outcomes": "Blocked Completed Sleeping",
    "execution.replay_check": "Replayed",
    "history._cancellation": "CancellationPoint",
    "history._records": "CrashCount",
    "history.bad_ends": "BadEnd",
    "history.messages": "Envelope",
    "history.reader._call": "Ending RecordedCall",
    "history.reader._cancellation": "Cancellation",
    "history.reader._events": "Event",
    "history.signals": "Signal",
    "history.starts": "StartNote",
    "history.waiters": "Awaited",
    "hooks.wait": "Found Pause",
}
IN_FLOW = {
    "_overlap": "LastRun Span",
    "_plan": "Plan",
    "_schedule_list": "Scheduled",
    "_schedule_round": "Change State",
}

# Imports a package, and prints the name of each class that it then unpickles.
UNPICKLE = """
import importlib, pickle, sys
importlib.import_module(sys.argv[1])
for stored in sys.argv[2:]:
    print(pickle.loads(stored.encode()).__name__)
"""


def in_new_process(*arguments):
    return subprocess.run([sys.executable, "-c", *arguments], capture_output=True, text=True)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("imported", "package", "paths"),
    [
        ("durable_core", "durable_core", IN_CORE),
        ("durable_flow", "durable_core", THROUGH_FLOW),
        ("durable_core", "durable_flow", IN_FLOW),
    ],
)
def test_each_class_is_found_under_the_path_that_a_pickle_names(imported, package, paths):
    classes = [(module, name) for module, names in paths.items() for name in names.split()]
    stored = [f"c{package}.{module}\n{name}\n." for module, name in classes]  # in protocol 0
    done = in_new_process(UNPICKLE, imported, *stored)
    assert done.stdout.split() == [name for _, name in classes], done.stderr


@pytest.mark.parametrize(
    "statement",
    [
        "import durable_core.events",
        "from durable_core import events",
        "from durable_core.history.reader import Event",
        "from durable_flow._plan import Plan",
    ],
)
def test_a_program_cannot_import_a_former_path(statement):
    done = in_new_process(f"import durable_flow; {statement}")
    assert done.stderr.splitlines()[-1].startswith(("ModuleNotFoundError", "ImportError"))


@pytest.mark.parametrize(
    ("kind", "module"),
    [
        (Again, "run"),
        (Retry, "_backoff"),
        (type(Retry.forever()), "_backoff"),
        (PassResult, "_engine.passes"),
        (Ended, "_engine.suspension"),
        (Held, "_operations.holds"),
    ],
)
def test_a_class_is_pickled_under_the_path_that_earlier_workers_have(kind, module):
    stored = pickle.dumps(kind, protocol=0)
    assert stored.startswith(f"cdurable_core.{module}\n{kind.__name__}\n".encode())
    assert pickle.loads(stored) is kind
