"""The paths in ARCHITECTURE.md exist, and neither the worker nor flow reaches into a pass."""

import inspect
import re
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]
FLOW = ROOT / "packages/durable-flow/src/durable_flow"
PAGE = (ROOT / "ARCHITECTURE.md").read_text("utf-8")
PATH = r"[\w/]+(?:/|\.py|\.sql|\.lua)"


def files_in(folder):
    """Folders do not count by themselves: a move leaves some that hold only bytecode."""
    return [path for path in folder.rglob("*") if path.suffix in (".py", ".sql", ".lua")]


def test_every_path_that_the_page_names_exists():
    folders = [*ROOT.glob("packages/*/src"), ROOT / "conformance"]
    files = "\n".join(path.as_posix() for folder in folders for path in files_in(folder))
    assert [name for name in re.findall(f"`({PATH})`", PAGE) if f"/{name}" not in files] == []


def test_the_worker_reaches_into_no_part_of_a_pass():
    """What the worker needs of a part becomes a member of `WorkerPass`."""
    part = re.compile(r"\b(?:_pass|active)\.(?:calls|replay|steps|waits|early|rejections|_\w+)\b")
    files = files_in(ROOT / "packages/durable-core/src/durable_core/worker")
    assert [
        (file.name, use) for file in files for use in part.findall(file.read_text("utf-8"))
    ] == []


@pytest.fixture(scope="module")
def hooks():
    """What flow imports from `durable_flow.runtime._flow`, by name."""
    pattern = re.compile(r"from durable_core\._flow\S* import (?:\([^)]*\)|.*)")
    found = {}
    for file in files_in(FLOW):
        for statement in pattern.findall(file.read_text("utf-8")):
            exec(statement, {}, found)
    assert "turns_of" in found
    return found


def results_of(hook):
    """Returns the result type of a function, or those of the public members of a class."""
    if inspect.isclass(hook):
        return [results_of(one) for name, one in vars(hook).items() if not name.startswith("_")]
    function = hook.fget if isinstance(hook, property) else hook
    return function.__annotations__.get("return") if inspect.isfunction(function) else None


def files_of_flow_with(pattern):
    return [file.name for file in files_in(FLOW) if re.search(pattern, file.read_text("utf-8"))]


def test_flow_gets_no_whole_module_of_core(hooks):
    assert [name for name, hook in hooks.items() if inspect.ismodule(hook)] == []


def test_no_hook_gives_flow_a_part_of_a_pass(hooks):
    """What flow needs of a part becomes a member of `SagaPass`, or a hook of its own."""
    part = re.compile(r"\b(?:ActivePass|WorkerPass|Replay|Calls|Steps|Waits|Cancellation|Lane)\b")
    assert [name for name, hook in hooks.items() if part.search(str(results_of(hook)))] == []


def test_flow_takes_no_part_of_a_pass_by_itself():
    assert files_of_flow_with(r"\._replay\b|(?<!\bself)\._(?:pass\b|records\b|calls\.)") == []


def test_flow_reads_neither_locals_nor_bytecode():
    """Such code belongs in `durable_flow.runtime._introspection`."""
    assert files_of_flow_with(r"\b(?:f_locals|f_lasti|cr_frame|import dis|from dis)\b") == []


def test_no_layer_stands_on_the_extension_points_that_are_the_engine_itself():
    """`runtime.execution` exports them beside other names, so no import contract sees them."""
    names = r"\b(?:ActivePass|GuardedPass|PassResult|ReadAhead|StepInterceptor|execute_pass|Call)\b"
    imports = re.compile(r"from durable_core\.execution\S* import (?:\([^)]*\)|.*)")
    sources = set(ROOT.glob("packages/*/src")) - {ROOT / "packages/durable-core/src"}
    users = {
        file.relative_to(source).as_posix()
        for source in sources
        for file in files_in(source)
        if re.search(names, " ".join(imports.findall(file.read_text("utf-8"))))
    }
    assert {user for user in users if not user.startswith("durable_flow/_saga/")} == {
        # `crash_everywhere` replaces the steps of a pass
        "durable_conformance/_passes.py",
        "durable_conformance/testing/_interceptor.py",
        "durable_conformance/testing/_one_pass.py",
    }
