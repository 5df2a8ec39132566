"""The paths in ARCHITECTURE.md exist, and neither the worker nor a feature reaches into a pass.

The features are what flow has beside its runtime, the former paths of that, and its test tools.
"""

import inspect
import re
from annotationlib import Format, get_annotations
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]
FLOW = ROOT / "packages/durable-flow/src/durable_flow"
RUNTIME = FLOW / "runtime"
PAGE = (ROOT / "ARCHITECTURE.md").read_text("utf-8")
PATH = r"[\w/]+(?:/|\.py|\.sql|\.lua)"


def files_in(folder):
    """Folders do not count by themselves: a move leaves some that hold only bytecode."""
    files = [path for path in folder.rglob("*") if path.suffix in (".py", ".sql", ".lua")]
    assert files, folder
    return files


def files_of_features():
    others = RUNTIME, FLOW / "testing", FLOW / "_former_paths.py"
    return [file for file in files_in(FLOW) if not any(map(file.is_relative_to, others))]


def test_every_path_that_the_page_names_exists():
    folders = [*ROOT.glob("packages/*/src"), ROOT / "conformance"]
    files = "\n".join(path.as_posix() for folder in folders for path in files_in(folder))
    assert [name for name in re.findall(f"`({PATH})`", PAGE) if f"/{name}" not in files] == []


def test_the_worker_reaches_into_no_part_of_a_pass():
    """What the worker needs of a part becomes a member of `WorkerPass`."""
    part = re.compile(r"\b(?:_pass|active)\.(?:calls|replay|steps|waits|early|rejections|_\w+)\b")
    files = files_in(RUNTIME / "worker")
    assert [
        (file.name, use) for file in files for use in part.findall(file.read_text("utf-8"))
    ] == []


@pytest.fixture(scope="module")
def hooks():
    """What the features import from private modules of the runtime and from `engines`, by name."""
    modules = r"durable_flow\.runtime[\w.]*\._[\w.]+|durable_core\.engines\.\w+"
    pattern = re.compile(rf"from (?:{modules}) import (?:\([^)]*\)|.*)")
    found = {}
    for file in files_of_features():
        for statement in pattern.findall(file.read_text("utf-8")):
            exec(statement, {}, found)
    assert "turns_of" in found
    return found


def results_of(hook):
    """Returns the result type of a function, or those of the public members of a class."""
    if inspect.isclass(hook):
        return [results_of(one) for name, one in vars(hook).items() if not name.startswith("_")]
    function = hook.fget if isinstance(hook, property) else hook
    if not inspect.isfunction(function):
        return None
    return get_annotations(function, format=Format.STRING).get("return")


def features_with(pattern):
    def code_of(file):  # the path of a module may look like an attribute
        return re.sub(r"\bdurable_flow\.[\w.]+", "", file.read_text("utf-8"))

    return [file.name for file in files_of_features() if re.search(pattern, code_of(file))]


def test_a_feature_gets_no_whole_module_of_the_runtime(hooks):
    assert [name for name, hook in hooks.items() if inspect.ismodule(hook)] == []


def test_no_hook_gives_a_feature_a_part_of_a_pass(hooks):
    """What it needs of a part becomes a member of `SagaPass`, or a hook of its own."""
    part = re.compile(r"\b(?:ActivePass|WorkerPass|Replay|Calls|Steps|Waits|Cancellation|Lane)\b")
    assert [name for name, hook in hooks.items() if part.search(str(results_of(hook)))] == []


def test_a_feature_takes_no_part_of_a_pass_by_itself():
    assert features_with(r"\._replay\b|(?<!\bself)\._(?:pass\b|records\b|calls\.)") == []


def test_a_feature_reads_neither_locals_nor_bytecode():
    """Such code belongs in `durable_flow.runtime._introspection`."""
    assert features_with(r"\b(?:f_locals|f_lasti|cr_frame|import dis|from dis)\b") == []


def test_no_layer_stands_on_the_extension_points_that_are_the_engine_itself():
    """`runtime.execution` exports them beside other names, so no import contract sees them."""
    names = r"\b(?:ActivePass|GuardedPass|PassResult|ReadAhead|StepInterceptor|execute_pass|Call)\b"
    imports = re.compile(r"from durable_flow\.runtime\.execution\S* import (?:\([^)]*\)|.*)")
    users = {
        file.relative_to(source).as_posix()
        for source in ROOT.glob("packages/*/src")
        for file in files_in(source)
        if RUNTIME not in file.parents
        and re.search(names, " ".join(imports.findall(file.read_text("utf-8"))))
    }
    assert {user for user in users if not user.startswith("durable_flow/_saga/")} == {
        # `crash_everywhere` replaces the steps of a pass
        "durable_flow/testing/_interceptor.py",
        "durable_flow/testing/_one_pass.py",
        "durable_flow/testing/_passes.py",
    }
