"""Releases of other durable packages that need the earlier engine are refused by name."""

import sys

import pytest
from services import HOUR, ID

from durable_core import Worker
from durable_core.errors import Misconfigured
from durable_core.execution import Completed, _companions, resume


@pytest.fixture
def install(tmp_path, monkeypatch):
    def install(distribution, version):
        folder = tmp_path / f"{distribution.replace('-', '_')}-{version}.dist-info"
        folder.mkdir()
        (folder / "METADATA").write_text(f"Name: {distribution}\nVersion: {version}\n")
        (tmp_path / distribution.replace("-", "_")).mkdir()
        monkeypatch.syspath_prepend(tmp_path)

    _companions._refuse_if_old.cache_clear()
    yield install
    _companions._refuse_if_old.cache_clear()


async def one_pass(store):
    async def main(run):
        return "done"

    holder = await store.checkpointer.claim(ID, HOUR, HOUR)
    return await resume(store.checkpointer, holder, main)


@pytest.mark.parametrize("version", ["0.9.0", "0.15.1"])
@pytest.mark.parametrize("distribution", ["durable-ai", "durable-conformance"])
async def test_an_old_release_is_refused_before_anything_runs(w, install, distribution, version):
    install(distribution, version)
    refusal = f"{distribution} {version} cannot work .* --upgrade '{distribution}>=0.16'"
    with pytest.raises(Misconfigured, match=refusal):
        Worker(w.store)
    with pytest.raises(Misconfigured, match=refusal):
        await one_pass(w.store)


@pytest.mark.parametrize("version", ["0.16.0.dev0", "0.100.0", "1.0"])
async def test_a_later_release_is_accepted(w, install, version):
    install("durable-ai", version)
    assert await one_pass(w.store) == Completed("done")


async def test_an_old_kit_that_nothing_imports_is_accepted(w, install, monkeypatch):
    install("durable-conformance", "0.15.0")
    monkeypatch.delitem(sys.modules, "durable_conformance")
    assert await one_pass(w.store) == Completed("done")


async def test_no_metadata_is_read_without_those_packages(w, install, monkeypatch):
    monkeypatch.setattr(_companions, "find_spec", lambda _: None)
    monkeypatch.delitem(sys.modules, "durable_conformance")
    monkeypatch.delitem(sys.modules, "durable_ai", raising=False)
    monkeypatch.setitem(sys.modules, "importlib.metadata", None)  # so importing it raises
    assert await one_pass(w.store) == Completed("done")
