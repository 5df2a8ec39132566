"""Names and modules of the first release that are elsewhere today."""

import importlib
import shutil
import subprocess
import sys
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest

import durable_core
from durable_conformance.memory import MemoryDurable
from durable_core import Blocked, Swallowed, Worker, codec
from durable_core._compat.moved import needs


def imported(name):
    sys.modules.pop(f"durable_core.{name}", None)
    with pytest.warns(
        DeprecationWarning, match=f"durable_core.{name} is deprecated: use durable_"
    ) as caught:
        module = importlib.import_module(f"durable_core.{name}")
    assert [one.filename for one in caught] == [__file__]
    return module


@pytest.mark.parametrize(
    ("module", "name", "current"),
    [
        ("memory", "MemoryDurable", "durable_conformance.memory:MemoryDurable"),
        ("testing", "ManualClock", "durable_conformance.testing:ManualClock"),
        ("split", "SplitDurable", "durable_split:SplitDurable"),
        ("observer", "Buried", "durable_core.events:GaveUp"),
        ("reference", "make_ready", "durable_conformance.reference:make_due"),
        ("reference", "State", "durable_conformance.reference:State"),
    ],
)
def test_a_moved_module_forwards(module, name, current):
    home, _, attribute = current.partition(":")
    assert getattr(imported(module), name) is getattr(importlib.import_module(home), attribute)


def test_every_former_name_is_there():
    from durable_core._compat.names import FORMER

    for module, names in FORMER.items():
        deprecated = [name for name, (_, instead) in names.items() if instead is not None]
        for name in deprecated:
            with pytest.warns(DeprecationWarning, match=f"{module}.{name} is deprecated"):
                getattr(importlib.import_module(module), name)
        assert not hasattr(importlib.import_module(module), "never_there")


def run_python(program, *flags):
    return subprocess.run(
        [sys.executable, *flags, "-c", program], capture_output=True, text=True, check=True
    ).stdout


def test_the_error_says_what_to_install(tmp_path):
    shutil.copytree(Path(durable_core.__file__).parent, tmp_path / "durable_core")
    program = f"""
import sys
sys.path.append({str(tmp_path)!r})
for name in "memory", "testing", "reference", "graph", "fork", "split":
    try:
        exec("from durable_core import fork" if name == "fork" else f"import durable_core.{{name}}")
    except ImportError as error:
        print(str(error).partition(": install the package durable-")[2].split()[0])
"""
    assert run_python(program, "-I", "-S").split() == ["conformance"] * 3 + ["flow"] * 2 + ["split"]


def test_a_current_program_loads_nothing_of_compat():
    program = """
import asyncio, sys
from durable_conformance.testing import MemoryDurable
from durable_core import Worker, answer, events, result, start, status

async def double(number: int) -> int:
    return 2 * number

async def body(run):
    return await run.step("double", double, await run.awaiting("number", int))

async def main():
    store = MemoryDurable()
    await start(store, "w")
    await Worker(store).settle(body)
    await answer(store, "w", "number", 2)
    await Worker(store).settle(body)
    print((await result(store, "w")).value, (await status(store, "w")).state)
    print(*(name for name in sys.modules if name.startswith("durable") and "_compat" in name))

asyncio.run(main())
"""
    assert run_python(program, "-Werror").split() == ["4", "finished"]


def test_a_worker_takes_lapses_alone_for_crashes():
    with pytest.warns(DeprecationWarning, match="lapses_alone= is deprecated: use crashes="):
        assert Worker(MemoryDurable(), lapses_alone=7).crashes == 7


async def test_the_test_helpers_give_the_first_release_s_results():
    testing = imported("testing")

    async def body(run) -> tuple[int, ...]:
        await run.now("began")
        await run.sleep("nap", timedelta(days=1))
        return (await run.awaiting("number", int),)

    async def hides(run):
        try:
            await run.awaiting("number", int)
        except BaseException:
            return None

    survived = await testing.crash_everywhere(body, {"number": 1})
    assert (survived.value, survived.keys) == ([1], ("input", "began", "nap", "number"))
    assert type(await testing.one_pass(MemoryDurable(), "w", lambda run: run.input(int))) is Blocked
    with pytest.raises(Swallowed):
        await testing.one_pass(MemoryDurable(), "w", hides)


async def test_resume_can_be_called_after_its_module_was_imported(monkeypatch):
    monkeypatch.setitem(vars(durable_core), "resume", durable_core.resume)  # the import replaces it
    assert imported("resume").resume is durable_core.execution.resume
    checkpointer = MemoryDurable().checkpointer
    holder = await checkpointer.claim("w", timedelta(minutes=1), timedelta(minutes=1))
    assert await durable_core.resume(checkpointer, holder, lambda run: run.input(int)) == Blocked(
        ("input",), ()
    )


@pytest.mark.parametrize(
    ("missing", "said"), [("durable_gone", "install the package durable-gone"), ("needed", "^why$")]
)
def test_only_a_missing_distribution_gets_the_advice_to_install_it(missing, said):
    with pytest.raises(ModuleNotFoundError, match=said), needs("old", "durable_gone.new"):
        raise ModuleNotFoundError("why", name=missing)


def test_the_reference_releases_a_claim_without_the_time():
    reference = imported("reference")
    now, minute = datetime(2026, 1, 1, tzinfo=UTC), timedelta(minutes=1)
    state, holder = reference.claim(reference.State("w"), now, minute, minute)
    assert reference.held_until(state, now) is not None
    assert reference.held_until(reference.release(state, holder), now) is None
    assert not hasattr(reference, "_claim_of")


@pytest.mark.filterwarnings("ignore:durable_core.codec.*is deprecated")
def test_a_store_of_the_first_release_codes_through_functions():
    json = codec.JsonCodec()
    assert codec.encoded_for(json, "w", "key", [1]) == "[1]"
    assert codec.decoded_for(json, "w", "key", "[1]") == [1]
    assert codec.all_decoded(json, "w", [("a", "1"), ("b", "2")]) == {"a": 1, "b": 2}
    assert codec.roundtripped(json, (1, 2)) == [1, 2]


def test_a_package_keeps_its_own_docstring_from_the_module_of_its_code(monkeypatch):
    monkeypatch.setattr(durable_core.run, "__doc__", "as a reload sets it")
    assert sys.modules["durable_core.run._run"].__doc__.startswith("`Run`")
