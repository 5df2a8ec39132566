"""Whether the tests of a clause notice a mutant of `replacing`.

Each mutant lives in a process of its own. `noticed_by.txt`, beside the module that asks, names the
test that notices each mutant, so that this test runs first. A missing or outdated line costs only
time. With `DURABLE_TEST_NAME_NOTICERS=1`, a run without `-n` updates the lines of its mutants.
"""

import os
import signal
import time
from collections import defaultdict
from collections.abc import Mapping, Sequence
from pathlib import Path

import pytest
from _pytest.runner import SetupState, runtestprotocol

from durable_core._log import logged
from replacing import Mutant

HANGS = 3.0  # seconds after which a wrong engine hangs, which is noticed, too
MARGIN = 5  # unless that is less than this many times what the right engine needs
PATIENCE = 100.0  # and for the right one, however busy the machine is


def _is_quick(item: pytest.Item) -> bool:
    names = {mark.name for mark in item.iter_markers()}
    return names.isdisjoint({"slow", "nightly"})


def by_clause(request: pytest.FixtureRequest, *others: Path) -> Mapping[str, Sequence[pytest.Item]]:
    """Find the quick tests of each clause, in and below the folder of the module that asks, and in
    others: their docstring begins with its id.
    """
    found: defaultdict[str, list[pytest.Item]] = defaultdict(list)
    folder = request.node.parent
    assert isinstance(folder, pytest.Collector)
    for path in (
        *sorted(request.path.parent.rglob("test_*.py"), key=lambda one: one.name),
        *others,
    ):
        module = pytest.Module.from_parent(folder, path=path)  # pyright: ignore[reportUnknownMemberType]
        for item in request.session.genitems(module) if path != request.path else ():
            if isinstance(item, pytest.Function) and _is_quick(item):
                for clause in str(getattr(item, "obj", None).__doc__).partition(":")[0].split(", "):
                    found[clause].append(item)
    return found


def passes(tests: Sequence[pytest.Item], mutant: Mutant | None, log: Path, seconds: float) -> bool:
    """Say whether all tests pass on an engine, and write down which one ran last.

    A process of its own runs them.
    """
    child = os.fork()
    if child:
        _, status = os.waitpid(child, 0)
        assert os.waitstatus_to_exitcode(status) in (0, 1, -signal.SIGALRM), log.read_text()
        return status == 0
    signal.signal(signal.SIGALRM, signal.SIG_DFL)  # ends the process, whatever the engine does
    code = 2
    try:
        signal.setitimer(signal.ITIMER_REAL, seconds)
        for item in tests[:1]:
            # whose thread is left behind, and waited for at a failure
            item.config.pluginmanager.unregister(name="faulthandler")
        if mutant is not None:
            mutant.apply()
        code = 1
        for item in tests:
            log.write_text(item.name)
            logged.clear()  # the root's conftest.py does not see a test that `by_clause` has found
            signal.setitimer(signal.ITIMER_REAL, seconds)
            item.session._setupstate = SetupState()  # pyright: ignore[reportPrivateUsage] - as if nothing were under way
            if failed := [
                report
                for report in runtestprotocol(item, log=False, nextitem=None)
                if report.failed
            ]:
                log.write_text(f"{item.name}\n{failed[0].longreprtext}")
                return False
        code = 0
    except Exception as error:
        if code == 2:
            log.write_text(str(error))
    finally:
        os._exit(code)


def check_noticed(
    mutant: Mutant, tests: Sequence[pytest.Item], temporary: pytest.TempPathFactory, folder: Path
) -> None:
    """See that a test of the clause fails with the mutant, and passes without it.

    The caller must not use `tmp_path`. Each fork would inherit it, with the files of the last one.
    """
    log = temporary.mktemp("mutant") / "log"
    assert tests, "no test names this clause"
    file = folder / "noticed_by.txt"
    noticers = dict(line.split("\t") for line in file.read_text().splitlines())
    named = noticers.get(str(mutant))
    named_first = sorted(tests, key=lambda item: item.name != named)
    noticers[str(mutant)] = _find_noticer(mutant, named_first, log)
    if os.environ.get("DURABLE_TEST_NAME_NOTICERS"):
        file.write_text("".join(f"{one}\t{noticers[one]}\n" for one in sorted(noticers)))


def _find_noticer(mutant: Mutant, tests: Sequence[pytest.Item], log: Path) -> str:
    """Return the name of the first test that fails with the mutant, and passes without it."""
    seconds = HANGS
    while True:
        assert not passes(tests, mutant, log, seconds), "no test of the clause noticed"
        name, _, failure = log.read_text().partition("\n")
        noticed = [item for item in tests if item.name == name]
        began = time.monotonic()
        assert passes(noticed, None, log, PATIENCE), f"{log.read_text()} fails without the mutant"
        needed = MARGIN * (time.monotonic() - began)
        if failure or needed <= seconds:
            return name
        seconds = 2 * needed  # the machine was busy, and the test may only have been slow
