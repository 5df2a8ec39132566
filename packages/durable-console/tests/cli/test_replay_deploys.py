"""`durable replay` also guards a deploy against what no history shows: holds, and stored inputs."""

import asyncio
import json
import sys
from importlib.metadata import version
from itertools import count

import pytest
from click.testing import CliRunner

import durable_core
from durable_console._cli import main
from durable_flow.jobs._cron import apply_crons
from durable_flow.runtime import Worker, start
from durable_flow.schedule import pause, schedule

PRELUDE = """
import asyncio
from dataclasses import dataclass
from datetime import datetime
from durable_flow import Run, workflow
from durable_flow.blocking import BlockingClient

job = BlockingClient("sqlite:///shop.db").job

async def do() -> None: ...

@dataclass
class Request:
    customer: str
"""
NUMBERS = count()
with_separate_stderr = pytest.mark.skipif(
    version("click").startswith("8.1."), reason="its runner mixes in stderr"
)


class Project:
    """A package with a store. A process keeps the versions that it has imported by their names."""

    def __init__(self, folder):
        self.name = f"deployed_{next(NUMBERS)}"
        self.folder = folder / self.name
        self.folder.mkdir()
        (self.folder / "__init__.py").touch()
        self.url = f"sqlite:///{folder}/shop.db"
        self.fill(lambda store: store.workflows())

    def write(self, module, code):
        (self.folder / f"{module}.py").write_text(PRELUDE + code.replace("NAME", self.name))

    def fill(self, work):
        async def run():
            async with durable_core.open(self.url) as store:
                await work(store)

        asyncio.run(run())

    def replay(self, *arguments, target="flows"):
        words = ["replay", f"{self.name}.{target}", *arguments]
        return CliRunner().invoke(main, words, env={"DURABLE_URL": self.url, "DURABLE_APP": None})


@pytest.fixture
def project(tmp_path, monkeypatch):
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.chdir(tmp_path)
    project = Project(tmp_path)
    yield project
    for name in [one for one in sys.modules if one.partition(".")[0] == project.name]:
        del sys.modules[name]


# What `durable check` knows will hold a run

ABANDONING = """
@workflow
async def NAME(run: Run) -> None:
    try:
        async with asyncio.timeout(60):
            await run.child("inspect", "inspection/1", returns=object)
    except TimeoutError:
        await run.step("unlock", do)
"""
LEAVING = """
@workflow
async def NAME(run: Run) -> None:
    asyncio.create_task(run.step("unlock", do))
"""
RIGHT = """
@workflow
async def NAME_right(run: Run) -> None:
    await run.step("stamp", print, datetime.now())
"""


@pytest.mark.parametrize(
    ("code", "rule"),
    [(ABANDONING, "DUR308"), (LEAVING, "DUR309"), (LEAVING + "\nall = {'x': NAME}", "DUR309")],
)
def test_a_line_that_would_hold_a_run_is_reported_without_a_stored_run(project, code, rule):
    project.write("flows", code)
    ended = project.replay(target="flows:all" if "all =" in code else "flows")
    finding, summary = ended.output.splitlines()
    assert (ended.exit_code, f" {rule} " in finding) == (1, True)
    assert finding.startswith(f"{project.name}/flows.py:")
    assert summary == "0 replayed, 0 incompatible; 1 line that would hold a workflow"


def test_a_line_of_an_ignored_workflow_is_not_reported(project):
    project.write("flows", LEAVING + RIGHT)
    assert project.replay("--ignore", project.name).exit_code == 0
    assert project.replay("--ignore", f"{project.name}_right").exit_code == 1


def test_a_line_in_an_older_version_or_in_a_helper_is_reported(project):
    project.write("helpers", LEAVING.replace("@workflow", "").replace("NAME", "unlock"))
    project.write(
        "flows",
        """
from NAME.helpers import unlock
STAGES = {"last": unlock}

@workflow(name="NAME")
async def first(run: Run) -> None:
    asyncio.create_task(run.step("mail", do))

@workflow(name="NAME", version=2)
async def second(run: Run) -> None:
    await STAGES[await run.input(str)](run)
""",
    )
    said = project.replay().output
    assert (said.count("flows.py:"), said.count("helpers.py:")) == (1, 1), said


@pytest.mark.parametrize(
    "code",
    [
        RIGHT,
        ABANDONING.replace("returns=object", "returns=object, cancellable=True"),
        LEAVING.replace("do))", "do))  # durable: ignore[DUR309]"),
    ],
    ids=["another rule's finding", "a right program", "a suppression"],
)
def test_twin_other_code_gets_no_report(project, code):
    project.write("flows", code)
    ended = project.replay()
    assert (ended.exit_code, ended.output) == (0, "0 replayed, 0 incompatible\n")


def test_twin_a_workflow_that_the_worker_is_not_given_gets_no_report(project):
    project.write("flows", RIGHT + LEAVING)
    assert project.replay(target=f"flows:{project.name}_right").exit_code == 0


@with_separate_stderr
def test_json_has_a_line_for_each_finding(project):
    project.write("flows", LEAVING)
    line = json.loads(project.replay("--json").stdout)
    assert (line["workflow"], line["ok"], line["code"]) == (None, False, "DUR309")


# The inputs of schedules

TYPED = "@workflow{}\nasync def NAME(run: Run, given: {}) -> None: ...\n"
BOTH_VERSIONS = TYPED.format("", "str") + "old = NAME\n" + TYPED.format("(version=2)", "Request")
ARGUMENTS = {"input": {"user": "ada"}}


@pytest.mark.parametrize(
    ("code", "options", "fits"),
    [
        (TYPED.format("(version=2)", "Request"), {"input": "c17"}, False),
        (BOTH_VERSIONS, {"input": "c17"}, True),
        (TYPED.format("", "Request"), {"input": "c17"}, False),
        (TYPED.format("", "Request"), {}, False),
        (TYPED.format("", "datetime"), {}, True),
        ("@job(name='NAME')\ndef NAME(user: str, language: str) -> None: ...", ARGUMENTS, False),
        (
            "@job(name='NAME')\ndef NAME(user: str, language: str = 'en') -> None: ...",
            ARGUMENTS,
            True,
        ),
        ("@job(name='NAME')\ndef NAME(user: str) -> None: ...", {}, False),
        ("@job(name='NAME')\ndef NAME() -> None: ...", {}, True),
        ("@workflow\nasync def NAME(run: Run) -> None: await run.input(int)", ARGUMENTS, False),
        ("@workflow\nasync def NAME(run: Run) -> None: raise ValueError", {}, True),
    ],
)
def test_the_code_has_to_read_the_input_of_a_schedule(project, code, options, fits):
    project.write("flows", code)
    project.fill(lambda store: schedule(store, project.name, "0 3 1 * *", key=7, **options))
    ended = project.replay()
    assert ended.exit_code == (not fits), ended.output
    assert (f"schedule:{project.name}/7: its next run" in ended.output) is not fits


def test_twin_a_paused_or_an_ignored_schedule_is_not_checked(project):
    project.write("flows", TYPED.format("", "Request"))
    project.fill(lambda store: schedule(store, project.name, "0 3 1 * *", input="c17"))
    assert project.replay("--ignore", project.name).exit_code == 0
    project.fill(lambda store: pause(store, project.name))
    assert project.replay().exit_code == 0


def test_twin_a_job_may_change_its_arguments_with_the_schedule_that_it_declares(project):
    declared = "@job(name='NAME', cron='0 3 1 * *', input={{'{0}': 1}})\ndef {0}({0}: int): ...\n"
    project.write("old", declared.format("days"))
    project.write("flows", declared.format("weeks"))
    old = __import__(f"{project.name}.old").old.days

    project.fill(lambda store: apply_crons(store, [old.workflow], None))
    ended = project.replay()
    assert ended.exit_code == 0, ended.output


# The options


@with_separate_stderr
def test_each_call_that_is_left_out_is_reported_until_removed_names_it(project):
    async def old(run):
        for name in "log [1]", "page 1", "page 2", "charge":
            await run.step(name, asyncio.sleep, 0, returns=object)
        await run.awaiting("packed", bool)

    async def begin(store):
        await start(store, f"{project.name}/1")
        await Worker(store).settle({project.name: old})

    project.fill(begin)
    body = '    await run.step("charge", do)\n    await run.awaiting("packed", bool)\n'
    project.write("flows", f"@workflow\nasync def NAME(run: Run) -> None:\n{body}")
    assert "left out 'log [1]', 'page 1', 'page 2'," in project.replay().output
    partly = project.replay("--json", "--removed", "page *")
    assert (partly.exit_code, json.loads(partly.stdout)["left_out"]) == (1, ["log [1]"])
    assert project.replay("--removed", "page *", "--removed", "log [1]").exit_code == 0


@pytest.mark.parametrize(
    ("last", "said"),
    [
        ("shop/jobs.py", "'shop/jobs.py' is not a module name: write shop.jobs, without"),
        ("./shop/jobs.py:mail", "write shop.jobs:mail, without"),
        ("NAME/flows", "to name a module, write NAME.flows"),
    ],
)
def test_a_path_in_place_of_a_module_is_told_so(project, last, said):
    project.write("flows", RIGHT)
    ended = project.replay(last.replace("NAME", project.name))
    assert (ended.exit_code, said.replace("NAME", project.name) in ended.output) == (1, True)
