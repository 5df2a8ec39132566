"""What `durable check` prints, and how it reads a project."""

import json
import os
import re
import subprocess
import sys
from pathlib import Path
from textwrap import dedent

import pytest

from checked_shop import PAGE, check, codes, write_shop

FLOW = """\
from durable_flow import workflow

@workflow
def order(run):
    print("é", open("a"))
    open("b")  # durable: ignore
"""
MESSAGE = "`open()` runs again on every replay: move the call into a step"


@pytest.fixture(autouse=True)
def _in_a_project(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def write(files):
    for name, text in files.items():
        Path(name).parent.mkdir(parents=True, exist_ok=True)
        Path(name).write_text(dedent(text), "utf-8")


def test_the_current_folder_is_checked_and_not_imported():
    write({"shop.py": FLOW + "raise SystemExit(9)"})
    checked = check()
    assert checked.exit_code == 1
    assert checked.output.splitlines() == [
        f"shop.py:5:16: DUR102 {MESSAGE}",
        "checked 1 workflow and 0 helpers from 1 file: 1 finding",
    ]


def test_it_says_that_it_found_no_workflow():
    write({"a.py": "", ".hidden/a.py": FLOW, "env/pyvenv.cfg": "", "env/bin/a.py": FLOW})
    checked = check()
    assert checked.exit_code == 0
    assert checked.output.endswith("\nchecked 0 workflows and 0 helpers from 1 file: 0 findings\n")


def test_without_a_finding_it_names_the_crash_test(tmp_path):
    write_shop(tmp_path, "await run.step('ship', ship)")
    note, _summary = check().output.splitlines()
    assert "crash_everywhere(..., fail_on_io=True)" in note
    assert "for an entity `simulate(..., fail_on_io=True)`" in note


@pytest.mark.skipif(sys.platform == "win32", reason="a link needs a privilege there")
def test_neither_a_link_nor_a_build_repeats_a_finding():
    write({"build/shop.py": FLOW, "build/lib/shop.py": FLOW})
    for link, target in {"link.py": "build/shop.py", "loop.py": "loop.py", "here": "."}.items():
        Path(link).symlink_to(target)
    assert codes() == ["DUR102"]


def test_a_comprehension_may_unpack(tmp_path):
    assert codes(write_shop(tmp_path, "print({**vars(one) for one in set(items)})")) == []


@pytest.mark.slow
def test_json_is_alone_on_stdout():
    write({"shop.py": FLOW})
    command = [sys.executable, "-m", "durable_console", "check", "--json", ".", "shop.py", "gone"]
    checked = subprocess.run(command, capture_output=True, text=True, check=False)
    place = {"path": "shop.py", "line": 5, "column": 16}
    assert json.loads(checked.stdout) == {**place, "code": "DUR102", "message": MESSAGE}
    assert checked.stderr.startswith("durable: cannot check gone: ")
    assert checked.returncode == 2


@pytest.mark.skipif(sys.platform == "win32", reason="no name has a control character there")
def test_a_file_name_stays_text():
    write({"a\n\x1b[2J.py": FLOW})
    assert check().output.startswith("a\\n<001B>[2J.py:5:16: ")


SAVED = {
    "byte-order mark": f"#\n{FLOW}".encode("utf-8-sig"),
    "CRLF": f"#\n{FLOW}".replace("\n", "\r\n").encode(),
    "CR": f"#\n{FLOW}".replace("\n", "\r").encode(),
    "declared encoding": f"# coding: cp1252\n{FLOW}".encode("cp1252"),
    "form feed": f"\f\n{FLOW}".encode(),
    "no final newline": f"#\n{FLOW}".rstrip().encode(),
    "invalid escape": f"'\\d'\n{FLOW}".encode(),
}


@pytest.mark.parametrize("form", SAVED)
def test_source_is_read_as_python_reads_it(form):
    Path("shop.py").write_bytes(SAVED[form])
    assert check().output.splitlines()[:-1] == [f"shop.py:6:16: DUR102 {MESSAGE}"]


BROKEN = {
    "syntax": b"def (",
    "null byte": b"a\0",
    "UTF-16": FLOW.encode("utf-16"),
    "undeclared encoding": FLOW.encode("cp1252"),
    "unknown encoding": b"# coding: nonsense",
    "no text encoding": b"# coding: hex",
    "deep brackets": b"(" * 500 + b")" * 500,
    "deep for the parser": b"-" * 20_000 + b"1",
    "deep for the rules": f"{FLOW}    run{'.a' * 900}()".encode(),
}


@pytest.mark.parametrize("form", BROKEN)
def test_a_broken_file_is_named_and_the_others_are_checked(form):
    Path("broken.py").write_bytes(BROKEN[form])
    write({"shop.py": FLOW})
    checked = check()
    assert checked.exit_code == 2
    assert re.findall(r"cannot check (\S+): \S", checked.output) == ["broken.py"]
    assert "shop.py:5:16: DUR102" in checked.output


@pytest.mark.parametrize(
    ("body", "left"),
    [
        ("open('a')  # durable: ignore[DUR101, DUR102]", 0),
        ("# durable: ignore\nopen('a')\nopen('b')", 1),
        ("open(\n'a'\n)  # noqa: SIM115  # durable: ignore", 0),
        ("open('a')  # durable: ignore [DUR101]", 1),
        ("open('# durable: ignore')", 1),
        ("if items:  # durable: ignore\n    open('a')", 1),
        ("# durable: ignore\n@staticmethod\ndef pack(): ...\nawait run.step('pack', pack)", 0),
    ],
)
def test_a_comment_covers_one_statement(tmp_path, body, left):
    assert len(codes(write_shop(tmp_path, body))) == left


@pytest.mark.parametrize(
    "head",
    [
        "from durable_flow import workflow as flow\n@flow\nasync def order(ctx):",
        "import durable_flow as df\n@df.workflow(name='o')\nasync def order(ctx: object):",
        "from durable_flow import *\n@workflow\nasync def order(ctx):",
        "import durable_core as dc\nasync def order(ctx: 'dc.Run[None]'):",
        "if TYPE_CHECKING:\n    from durable_core import Run\nasync def order(ctx: 'Run'):",
        "from durable_flow.runtime import *\nasync def order(ctx: Run):",
        "import durable_flow.runtime\nasync def order(ctx: durable_flow.runtime.run.Run):",
        "from durable_flow import runtime as rt\nasync def order(ctx: rt.Run[None]):",
        "from base import Context\nasync def order(ctx: Context):",
        "import typing, base\nasync def order(ctx: typing.Annotated[base.Run, 1]):",
        "import base\ntype Context = base.Run[None]\nasync def order(ctx: Context):",
    ],
)
def test_a_workflow_is_found_however_it_is_spelled(head):
    write({"base.py": "from durable_core import Run\nContext = Run[None]"})
    write({"shop.py": f"{head}\n    ctx.step('ship', print)"})
    assert codes() == ["DUR203"]
    assert "checked 1 workflow " in check().output


@pytest.mark.parametrize(
    ("statement", "step"),
    [
        ("from ..steps import ship", "ship"),
        ("from .. import steps as s", "s.ship"),
        ("from shop import send", "send"),
        ("from shop.steps import *", "ship"),
        ("import shop.steps", "shop.steps.ship"),
    ],
)
def test_imports_are_followed_in_a_src_layout(statement, step):
    write(
        {
            "api/src/shop/__init__.py": "from .steps import ship as send",
            "api/src/shop/steps.py": "def ship(): ...",
            "api/src/shop/flows/order.py": f"""
                from durable_flow.runtime import Run
                {statement}
                async def order(run: Run):
                    await run.step("ship", {step})
            """,
        }
    )
    steps = Path("api/src/shop/steps.py")
    assert check("api/src/shop/flows").output.startswith(f"{steps}:1:1: DUR201 ")


def test_the_run_is_followed_through_objects_without_annotations():
    base = """
        class Base:
            def __init__(self, context):
                self.context = context
            async def ship(self):
                self.context.now("shipped")
                await self.ship()
    """
    shop = """
        from base import Base
        from durable_flow import workflow
        class Order(Base): ...
        @workflow
        async def order(run):
            await Order(run).ship()
    """
    write({"base.py": base, "shop.py": shop})
    assert "base.py:6:9: DUR203" in check("shop.py").output


@pytest.mark.parametrize(
    ("statement", "found"),
    [
        ("Order.objects.filter(paid=True).first()", ["DUR102"]),
        ("Order().save()", ["DUR102"]),
        ("Order.objects.filter(paid=True)", []),
        ("httpx.Client().get(url)", ["DUR102"]),
        ("with orm.sessionmaker().begin() as session: session.add(1)", ["DUR102"]),
        ("with orm.Session() as session, session.begin(): session.add(1)", ["DUR102"]),
        ("with create_engine(url).begin() as connection: save(connection)", ["DUR102"]),
        ("orm.sessionmaker(create_engine(url))", []),
        ("stripe.PaymentIntent.create(amount=1)", ["DUR102"]),
        ("with create_engine(url).connect() as connection: save(connection)", ["DUR102"]),
        ("stripe.PaymentIntent.confirm('pi')", ["DUR102"]),
        ("stripe.StripeClient(key).payment_intents.capture('pi')", ["DUR102"]),
        ("stripe.Customer.list()", ["DUR102"]),
        ("openai.OpenAI().responses.parse()", ["DUR102"]),
        ("openai.OpenAI().images.generate()", ["DUR102"]),
        ("openai.APIResponse().parse()", []),
        ("with anthropic.Anthropic().messages.stream() as stream: read(stream)", ["DUR102"]),
        ("run.step('ask', read, anthropic.Anthropic().messages.stream())", []),
        ("stripe.Webhook.construct_event(body, signature, secret)", []),
        ("openai.OpenAI().chat.completions.create()", ["DUR102"]),
        ("anthropic.Anthropic().messages.create()", ["DUR102"]),
        ("run.step('ask', openai.OpenAI().responses.create, returns=dict)", []),
        ("time.sleep(1)", ["DUR102"]),
        ("if time.time() > 5: return 1", ["DUR101"]),
        ("for name in {'a', 'b'}: run.now(name)", ["DUR103"]),
        ("for name in 'ab': run.now('time')", ["DUR202"]),
        ("run.step('mail', mail)", []),
    ],
)
def test_a_def_workflow_and_its_libraries(statement, found):
    shop = f"""
        import anthropic, httpx, openai, stripe, time
        from sqlalchemy import create_engine, orm
        from django.db import models
        from durable_flow import workflow
        class Order(models.Model): ...
        @client.job
        def mail(): open("a")
        @workflow
        def order(run):
            {statement}
    """
    write({"shop.py": shop})
    assert codes() == found


@pytest.mark.slow
def test_the_recipe_for_pre_commit_sees_a_step_that_changed_alone(tmp_path):
    environment = {name: value for name, value in os.environ.items() if not name.startswith("GIT_")}
    environment["PATH"] = os.pathsep.join([str(Path(sys.executable).parent), os.environ["PATH"]])
    environment["PRE_COMMIT_HOME"] = str(tmp_path / ".cache")

    def hook_after(steps):
        write({"steps.py": steps})
        command = [sys.executable, "-m", "pre_commit", "run", "--files", "steps.py"]
        return subprocess.run(command, env=environment, capture_output=True, text=True, check=False)

    subprocess.run(["git", "init", "--quiet"], env=environment, check=True)
    (recipe,) = re.findall(r"```yaml\n(.*?)```", PAGE.read_text("utf-8"), re.S)
    write({".pre-commit-config.yaml": recipe})
    write_shop(tmp_path, "from steps import pack\nawait run.step('pack', pack)")

    refused = hook_after("def pack(): ...")
    assert refused.returncode == 1
    assert "steps.py:1:1: DUR201" in refused.stdout
    assert hook_after("def pack() -> None: ...").returncode == 0
