"""pytest, the command line and `check`, run as a store's author would: in a separate folder."""

import os
import shutil
import subprocess
import sys
from collections.abc import Mapping, Sequence
from importlib.util import find_spec
from pathlib import Path

import pytest

from durable_conformance import check
from durable_conformance.__main__ import main
from durable_conformance._runner.discovery import cases
from durable_conformance._runner.run import wants_long, wants_quick
from durable_conformance._store_clauses import clause
from mutants.harness import LabHarness
from mutants.tables import MUTANTS

STORE = '''
"""A store of somebody's, and its tests."""

from contextlib import asynccontextmanager
from pathlib import Path
from typing import get_args

from durable_conformance import Conformance, Harness
from durable_conformance.harness import Hook
from durable_conformance.memory import Memory, MemoryDurable

NOTHING = "it has no such thing"


class SomeHarness(Harness):
    name = "some"
    offers = frozenset({"clock"})
    lacks = dict.fromkeys({*get_args(Hook)} - {"clock"}, NOTHING)

    def __init__(self):
        self.kept = "", None

    @asynccontextmanager
    async def open(self, at):
        if self.kept[0] != at.name:
            self.kept = at.name, Memory(at.clock)
        yield MemoryDurable(memory=self.kept[1], queue=at.queue, lease=at.lease)


class TestSome(Conformance):
    harness = SomeHarness
    gaps = Path(__file__).with_name("gaps.toml")
'''


NO_PLUGINS = ("--disable-plugin-autoload",)
ONLY_THE_KIT = (*NO_PLUGINS, "-p", "durable-conformance")

BY_KEY = next(one for one in MUTANTS if str(one) == "CKP-LOAD-ORDER: by key")


@pytest.fixture
def folder(tmp_path: Path) -> Path:
    """A stranger's folder, with a store and its tests."""
    (tmp_path / "test_some.py").write_text(STORE)
    (tmp_path / "gaps.toml").write_text("")
    return tmp_path


def ran(
    folder: Path, *arguments: str, environment: Mapping[str, str] | None = None
) -> subprocess.CompletedProcess[str]:
    """Run a module of Python's in a folder, and give what came of it."""
    kept = {
        name: value
        for name, value in os.environ.items()
        if name == "PYTEST_DEBUG_TEMPROOT" or not name.startswith(("PYTEST", "DURABLE"))
    }
    return subprocess.run(
        [sys.executable, "-m", *arguments],
        cwd=folder,
        env={**kept, **(environment or {})},
        capture_output=True,
        text=True,
        timeout=100,
    )


def pytest_run(
    folder: Path,
    *arguments: str,
    plugins: Sequence[str] = ONLY_THE_KIT,
    environment: Mapping[str, str] | None = None,
) -> subprocess.CompletedProcess[str]:
    """Run pytest there, with warnings as errors and unknown markers refused."""
    strict = ["-q", "-W", "error", "--strict-markers", "--strict-config", "-p", "no:cacheprovider"]
    return ran(folder, "pytest", *strict, *plugins, *arguments, environment=environment)


def modes() -> Sequence[Sequence[str]]:
    """Give the ways in which a consumer may have pytest set up."""
    found: list[Sequence[str]] = [ONLY_THE_KIT]
    if find_spec("pytest_asyncio"):
        scope = ("-o", "asyncio_default_fixture_loop_scope=function")
        found.append((*scope, "-o", "asyncio_mode=strict"))  # with every installed plugin
        auto = ("-o", "asyncio_mode=auto", "-o", "asyncio_default_test_loop_scope=session")
        found.append((*ONLY_THE_KIT, "-p", "asyncio", *scope, *auto))
    if find_spec("xdist"):
        found.append((*ONLY_THE_KIT, "-p", "xdist", "-n", "2"))
    return found


@pytest.mark.slow  # other tests here run the kit as well
@pytest.mark.parametrize("mode", modes(), ids=" ".join)
def test_the_tests_run_whatever_plugins_there_are(folder: Path, mode: Sequence[str]) -> None:
    """They are plain functions, with event loops of their own."""
    done = pytest_run(folder, "-k", "LOAD_EMPTY or WAKE_COUNT or covered", plugins=mode)
    assert done.returncode == 0, done.stdout + done.stderr
    assert " clauses held, " in done.stdout
    assert "some: NOT TESTED:\n    several processes" in done.stdout


@pytest.mark.slow
def test_a_vendored_copy_runs_without_the_plugin(folder: Path) -> None:
    """The package, copied into the tree, needs no entry point."""
    import durable_conformance

    home = durable_conformance.__file__
    assert home is not None
    shutil.copytree(Path(home).parent, folder / "vendored" / "durable_conformance")
    done = pytest_run(
        folder,
        "-k",
        "CKP_LOAD",
        plugins=NO_PLUGINS,
        environment={"PYTHONPATH": str(folder / "vendored")},
    )
    assert done.returncode == 0, done.stdout + done.stderr


@pytest.mark.slow
def test_a_failure_tells_clause_promise_sight_and_where_to_read(folder: Path) -> None:
    """And the test's name has the clause's id."""
    broken = STORE.replace("yield MemoryDurable(memory", "yield Sorted(memory")
    sort = (
        "\n\nclass Sorted(MemoryDurable):\n    def __init__(self, **options):\n        "
        "super().__init__(**options)\n"
        "        load = self.checkpointer.load\n\n        async def sorted_load(workflow, /, *, "
        "skip=0):\n"
        "            return dict(sorted((await load(workflow, skip=skip)).items()))\n\n"
        "        self.checkpointer.load = sorted_load\n"
    )
    (folder / "test_some.py").write_text(broken + sort)
    done = pytest_run(folder, "-k", "keys_come_as")
    assert done.returncode == 1
    for part in (
        "test_CKP_LOAD_ORDER_keys_come_as_they_were_first_recorded",
        f"CKP-LOAD-ORDER: {clause('CKP-LOAD-ORDER').text}",
        "promised: the keys of load: ['c', 'a', 'b'",
        "seen: ['10', '9', 'B'",
        "read: durable_core.contract, Checkpointer.load",
    ):
        assert part in done.stdout


@pytest.mark.slow
def test_what_no_hook_covers_fails_until_a_gap_says_why(folder: Path) -> None:
    """Nothing is passed over in silence."""
    store = folder / "test_some.py"
    store.write_text(STORE.replace('{"clock"}, NOTHING', '{"clock", "queues"}, NOTHING'))
    done = pytest_run(folder, "-k", "covered or QUEUE")
    assert done.returncode == 1
    uncovered = [case for case in cases() if "queues" in case.needs]
    assert f"the harness does not offer queues: {len(uncovered)} tests" in done.stdout
    assert "test_SCH_QUEUE_NAMED_queues_do_not_see_each_other" in done.stdout
    gaps = {f'"{case.clause.id}" = "one queue only, so far"' for case in uncovered}
    (folder / "gaps.toml").write_text("\n".join(["[some]", *gaps]))
    done = pytest_run(folder, "-k", "covered or queues_do_not_see_each_other")
    assert done.returncode == 0, done.stdout
    assert "1 passed" in done.stdout
    assert "1 xfailed" in done.stdout


@pytest.mark.slow
def test_a_gap_that_is_closed_fails(folder: Path) -> None:
    """Until it is removed from the file."""
    (folder / "gaps.toml").write_text('[some]\n"CKP-LOAD-EMPTY" = "not yet"\n')
    done = pytest_run(folder, "-k", "LOAD_EMPTY")
    assert done.returncode == 1
    assert "the declared gap is closed: remove it" in done.stdout


@pytest.mark.slow
def test_the_command_line_runs_a_harness_by_name(folder: Path) -> None:
    """By a file or a module; it writes each report, and its exit code is zero."""
    done = ran(
        folder, "durable_conformance", "test_some.py:SomeHarness", "--only", "CKP-LOAD",
        "--junit", "report.xml", "--markdown", "report.md",
    )  # fmt: skip
    assert done.returncode == 0, done.stdout + done.stderr
    assert {"report.xml", "report.md"} <= {one.name for one in folder.iterdir()}
    assert "not applicable" in done.stdout


@pytest.mark.parametrize(
    ("name", "only", "code"),
    [
        (f"mutants.registry:{BY_KEY.name}", "CKP-LOAD-ORDER", 1),
        ("mutants.harness:LabHarness", "LOAD-SHARED", 3),
        ("mutants.harness:NoSuchHarness", "CKP-LOAD", 2),
        ("test_some.py:STORE", "CKP-LOAD", 2),
    ],
)
@pytest.mark.slow
def test_the_exit_code_of_the_command_line(folder: Path, name: str, only: str, code: int) -> None:
    """1: broken; 3: not covered; 2: could not be run."""
    support = str(Path(__file__).parents[1] / "support")
    done = ran(
        folder, "durable_conformance", name, "--only", only, environment={"PYTHONPATH": support}
    )
    assert done.returncode == code, done.stdout + done.stderr


def test_the_command_line_lists_what_it_would_ask(capsys, monkeypatch) -> None:
    """Each test with its promise."""
    monkeypatch.setattr("sys.path", list(sys.path))
    assert main(["--list", "--only", "CKP-LOAD-EMPTY"]) == 0
    listed = capsys.readouterr().out
    assert "test_CKP_LOAD_EMPTY_reading_creates_nothing: After load and history" in listed


@pytest.mark.parametrize("only", ["nosuch", "ckp-record"])
def test_the_command_line_refuses_to_run_no_test(only: str, capsys, monkeypatch) -> None:
    monkeypatch.setattr("sys.path", list(sys.path))
    with pytest.raises(SystemExit) as ended:
        main([LabHarness.importable(), "--only", only])
    assert ended.value.code == 2
    assert f"--only {only!r} selects no test" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("text", "is_on"),
    [("1", True), ("true", True), ("", False), ("0 ", False), ("False", False), ("off", False)],
)
def test_the_environment_turns_a_mode_on_or_off(monkeypatch, text: str, is_on: bool) -> None:
    monkeypatch.setenv("DURABLE_CONFORMANCE_QUICK", text)
    monkeypatch.setenv("DURABLE_CONFORMANCE_LONG", text)
    assert (wants_quick(), wants_long()) == (is_on, is_on)


def test_the_function_returns_a_report() -> None:
    """With what each case came to, as it came."""
    told: list[str] = []
    report = check(
        LabHarness, only="CKP-LOAD-EMPTY", seed="7", told=lambda result: told.append(result.verdict)
    )
    assert told == ["held", "held"]
    assert (report.store, report.seed, report.exit_code, len(report.results)) == ("lab", "7", 0, 2)
    assert report.by_clause["CKP-LOAD-EMPTY"] == "held"


def test_a_report_of_a_mutant_is_broken_in_its_clause() -> None:
    """By the function, too."""
    with BY_KEY.applied() as harness:
        report = check(harness, only="CKP-LOAD-ORDER")
    assert report.by_clause["CKP-LOAD-ORDER"] == "broken"
    assert report.exit_code == 1


@pytest.mark.slow
def test_the_plugin_brings_nothing_of_the_kit_into_other_peoples_sessions(folder: Path) -> None:
    """A session without conformance tests loads neither the kit nor the core."""
    (folder / "test_some.py").write_text(
        "import sys\n\n"
        "def test_nothing():\n"
        "    assert 'durable_conformance.plugin' in sys.modules\n"
        "    heavy = {'durable_core', 'durable_conformance._support.case', 'hypothesis.stateful'}\n"
        "    assert not heavy & set(sys.modules)\n"
    )
    done = ran(folder, "pytest", "-q", "-p", "no:hypothesispytest", "-p", "no:cacheprovider")
    assert done.returncode == 0, done.stdout + done.stderr


UNTIL_A_NOTICE = """
import threading
from durable_conformance._runner import pytest_class, run

written, write_notice, start = threading.Event(), run.write_notice, SomeHarness.start

def write_and_go_on(text):
    write_notice(text)
    written.set()

def start_after_a_notice(self):
    assert written.wait(60)
    return start(self)

run._NOTICE_SECONDS = 0.01
run.write_notice = pytest_class.write_notice = write_and_go_on
SomeHarness.start = start_after_a_notice
"""


@pytest.mark.slow
def test_a_long_case_is_named_while_it_runs(folder: Path) -> None:
    (folder / "test_some.py").write_text(STORE + UNTIL_A_NOTICE)
    name = "test_CKP_LOAD_SHARED_a_second_instance_sees_the_same"
    for done in (
        pytest_run(folder, "-k", name),
        ran(folder, "durable_conformance", "test_some.py:SomeHarness", "--only", name),
    ):
        assert done.returncode == 0, done.stdout + done.stderr
        assert f"{name} is still running after" in done.stderr


LOSES_THE_TURN = """
async def renew(self, turn, **options):
    return None

MemoryDurable.renew = renew
"""


@pytest.mark.slow
@pytest.mark.parametrize(("gap", "is_shown"), [("DUR-KEEP", True), ("DUR-KEEP-LONG", False)])
def test_the_summary_shows_what_another_gap_hides(folder: Path, gap: str, is_shown: bool) -> None:
    (folder / "test_some.py").write_text(STORE + LOSES_THE_TURN)
    (folder / "gaps.toml").write_text(f'[some]\n{gap} = "known"\nCKP-LOAD-SHARED = "a lock"')
    name = "test_DUR_KEEP_LONG_by_renew_with_waits"
    command = ("durable_conformance", "test_some.py:SomeHarness", "--gaps", "gaps.toml")
    for done in (pytest_run(folder, "-k", name), ran(folder, *command, "--only", name)):
        assert done.returncode == 0, done.stdout + done.stderr
        untested = done.stdout.partition("NOT TESTED")[2].partition("\n\n")[0]
        assert "random programs in several processes" in untested
        assert (f"{name}, which FAILED" in untested) is is_shown
        assert ("the turn is lost" in untested) is is_shown


@pytest.mark.slow
def test_pytest_writes_junit_without_a_warning(folder: Path) -> None:
    done = pytest_run(folder, "-k", "LOAD_EMPTY", "--junitxml", "junit.xml")
    assert done.returncode == 0, done.stdout + done.stderr
    assert 'name="clause" value="CKP-LOAD-EMPTY"' in (folder / "junit.xml").read_text()
