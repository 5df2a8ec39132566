"""`python -m durable_conformance vendor DIR`. The guide's tests run a store against the copy."""

import json
import os
import shutil
import subprocess
import sys
from functools import cache
from importlib.metadata import version
from pathlib import Path

import pytest

from durable_conformance.__main__ import main
from durable_conformance._vendor import command, selection
from durable_conformance._vendor.manifest import MANIFEST, Manifest, read_manifest
from durable_conformance._vendor.packages import KIT, SPLIT, find_package
from durable_conformance._vendor.update import update_copy

ENTRANCE = "durable_conformance/__init__.py"
OLD = {ENTRANCE: b"OLD = 1\n", "durable_core/a.py": b"1\n", "durable_core/gone/b.py": b"1\n"}
NEW = {ENTRANCE: b"NEW = 1\n", "durable_core/a.py": b"2\n", "durable_core/new/c.py": b"2\n"}
KILLED = """
import os, sys
from pathlib import Path
from durable_conformance._vendor.manifest import Manifest, read_manifest
from durable_conformance._vendor.update import update_copy

folder, left = Path(sys.argv[1]), int(sys.argv[2])

def die_before_a_change(event, arguments):
    global left
    if event in ("os.rename", "os.remove", "os.rmdir") and os.path.exists(arguments[0]):
        left -= 1
        if left < 0:
            os._exit(9)

sys.addaudithook(die_before_a_change)
update_copy(folder, read_manifest(folder), Manifest(), {files!r})
"""
WORKFLOW = """
import asyncio
from durable_conformance.testing import MemoryDurable
from durable_core import Run, Worker, result, start

async def answer() -> int:
    return 42

async def question(run: Run) -> int:
    return await run.step("think", answer, returns=int)

async def main():
    store = MemoryDurable()
    await start(store, "question/1")
    await Worker(store).settle([question])
    print((await result(store, "question/1")).value)

asyncio.run(main())
"""


@cache
def real_files(servers):
    return selection.select_files(
        [find_package(name) for name in (KIT, "durable_core", SPLIT)], servers=servers
    )


@pytest.fixture
def release(monkeypatch):
    """The files that the command finds to copy: few, so that a test can change them."""
    files = dict(OLD)
    monkeypatch.setattr(command, "select_files", lambda *_, **__: files)
    return files


def vendor(*arguments):
    return main(["vendor", *map(str, arguments)])


def files_in(folder):
    paths = [path for path in folder.rglob("*") if path.is_file() and path.name != MANIFEST]
    return {path.relative_to(folder).as_posix(): path.read_bytes() for path in paths}


def put(path, text="mine"):
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text)


def python_on(folder, *arguments):
    """Runs a Python that can import only the standard library and a folder."""
    return subprocess.run(
        [sys.executable, "-S", "-B", *arguments], cwd=folder, capture_output=True, text=True
    )


def test_an_update_replaces_adds_and_removes_only_its_own_files(tmp_path, release):
    mine = {"LICENSE": b"mine", "durable_core/mine.py": b"mine"}
    for name in mine:
        put(tmp_path / name)
    assert vendor(tmp_path) == 0
    assert files_in(tmp_path) == OLD | mine
    release.clear()
    release.update(NEW)
    assert vendor(tmp_path) == 0
    assert files_in(tmp_path) == NEW | mine
    assert not (tmp_path / "durable_core/gone").exists()


def test_a_copy_that_is_up_to_date_is_not_written_again(tmp_path, release, capsys):
    folder = tmp_path / "third/party"
    vendor(folder)
    (folder / "durable_core/a.py").write_bytes(b"1\r\n")  # as git may check it out
    before = {path: path.stat().st_ino for path in folder.rglob("*")}
    assert vendor(folder) == 0
    assert {path: path.stat().st_ino for path in folder.rglob("*")} == before
    assert "already has 3 files" in capsys.readouterr().out


def test_it_says_what_to_exclude_from_a_formatter(tmp_path, release, capsys):
    vendor(tmp_path)
    assert f"Exclude {tmp_path} from your formatter" in capsys.readouterr().out
    put(tmp_path / "durable_core/a.py")
    assert vendor(tmp_path) == 2
    assert f"If a formatter has done that, exclude {tmp_path}" in capsys.readouterr().err


def test_a_deleted_file_comes_back(tmp_path, release):
    vendor(tmp_path)
    shutil.rmtree(tmp_path / "durable_core")
    assert vendor(tmp_path) == 0
    assert files_in(tmp_path) == OLD


@pytest.mark.parametrize(
    ("name", "message"),
    [
        ("durable_core/a.py", "a.py has been edited"),
        ("durable_core/gone/b.py", "b.py has been edited"),
        ("durable_core/new/c.py", "c.py was not written by this command"),
        ("durable_core/new/c.py/d", "c.py is not a file"),
        ("durable_core/new", "new is not a folder"),
        (MANIFEST, "is damaged"),
    ],
)
def test_a_file_of_the_user_stops_the_update(tmp_path, release, capsys, name, message):
    vendor(tmp_path)
    put(tmp_path / name)
    before = files_in(tmp_path), (tmp_path / MANIFEST).read_bytes()
    release.clear()
    release.update(NEW)
    assert vendor(tmp_path) == 2
    assert message in capsys.readouterr().err
    assert (files_in(tmp_path), (tmp_path / MANIFEST).read_bytes()) == before


def test_a_copy_made_by_hand_is_not_taken_over(tmp_path, release, capsys):
    for name, content in OLD.items():
        put(tmp_path / name, content.decode())
    assert vendor(tmp_path) == 2
    assert "not written by this command (and 2 more" in capsys.readouterr().err
    assert not (tmp_path / MANIFEST).exists()


@pytest.mark.parametrize("name", ["durable_core", "durable_core/a.py", MANIFEST])
def test_nothing_is_written_through_a_link(tmp_path, release, capsys, name):
    (elsewhere := tmp_path / "elsewhere").mkdir()
    link = tmp_path / "vendor" / name
    link.parent.mkdir(parents=True)
    link.symlink_to(elsewhere if name == "durable_core" else elsewhere / "file")
    assert vendor(tmp_path / "vendor") == 2
    assert "is a symbolic link" in capsys.readouterr().err
    assert list(elsewhere.iterdir()) == []


@pytest.mark.parametrize("name", ["../a.py", "durable_core/../../a.py", "a.py"])
def test_a_manifest_cannot_name_a_file_outside_the_packages(tmp_path, release, capsys, name):
    folder = tmp_path / "vendor"
    vendor(folder)
    fields = json.loads((folder / MANIFEST).read_text())
    fields["files"][name] = fields["files"]["durable_core/a.py"]
    (folder / MANIFEST).write_text(json.dumps(fields))
    put(folder / name, "1\n")
    assert vendor(folder) == 2
    assert "is damaged" in capsys.readouterr().err
    assert (folder / name).exists()


@pytest.mark.parametrize(
    ("path", "message"),
    [
        ("file", "file is not a folder"),
        ("file/below", "file is not a folder"),
        ("dangling", "dangling is not a folder"),
        pytest.param("x" * 300, "cannot write to", id="too long"),
    ],
)
def test_a_path_that_cannot_be_a_folder_is_explained(tmp_path, release, capsys, path, message):
    put(tmp_path / "file")
    (tmp_path / "dangling").symlink_to("nowhere")
    assert vendor(tmp_path / path) == 2
    assert message in capsys.readouterr().err


@pytest.mark.parametrize(("arguments", "message"), [([], "required: DIR"), ([""], "is empty")])
def test_the_folder_must_be_named(capsys, arguments, message):
    with pytest.raises(SystemExit, match="2"):
        vendor(*arguments)
    assert message in capsys.readouterr().err


def test_an_update_keeps_the_options_unless_it_gets_others(tmp_path, release):
    def options_after(*flags):
        assert vendor(tmp_path, *flags) == 0
        manifest = read_manifest(tmp_path)
        return manifest.servers, len(manifest.versions)

    assert options_after() == (False, 3)
    assert options_after("--servers", "--no-core") == options_after() == (True, 1)
    assert options_after("--no-servers") == (False, 1)


def test_split_is_optional_but_an_update_does_not_drop_it(tmp_path, release, capsys, monkeypatch):
    vendor(tmp_path / "with")
    monkeypatch.setitem(sys.modules, SPLIT, None)
    assert vendor(tmp_path / "without") == 0
    assert "durable-split is not installed" in capsys.readouterr().out
    assert vendor(tmp_path / "with") == 2
    assert "the copy has durable-split" in capsys.readouterr().err


def test_an_installed_package_has_its_licence_in_its_metadata(tmp_path, monkeypatch):
    put(tmp_path / "some_package/__init__.py")
    monkeypatch.syspath_prepend(tmp_path)
    put(tmp_path / "some_package-1.2.dist-info/METADATA", "Name: some-package\nVersion: 1.2\n")
    put(tmp_path / "some_package-1.2.dist-info/licenses/LICENSE", "its licence")
    package = find_package("some_package")
    assert (package.version, package.licence) == ("1.2", "its licence")


@pytest.mark.slow
@pytest.mark.parametrize("before", [{}, OLD], ids=["first run", "update"])
def test_a_killed_run_leaves_no_half_copy_that_runs_and_the_next_finishes(tmp_path, before):
    script = KILLED.format(files=NEW)
    for changes in range(20):
        folder = tmp_path / str(changes)
        if before:
            update_copy(folder, Manifest(), Manifest(), before)
        ended = subprocess.run([sys.executable, "-c", script, folder, str(changes)])
        left = {name: text for name, text in files_in(folder).items() if not name.endswith(".tmp")}
        if left not in (before, NEW):
            assert "this copy is unfinished" in python_on(folder, "-c", f"import {KIT}").stderr
        update_copy(folder, read_manifest(folder), Manifest(), OLD)  # even of another release
        assert files_in(folder) == OLD
        if ended.returncode != 9:
            break
    assert ended.returncode == 0
    assert changes > 4


@pytest.mark.slow
def test_the_copy_is_small_and_has_licences_and_versions(tmp_path):
    assert vendor(tmp_path) == 0
    files = files_in(tmp_path)
    contents = [*files.values(), (tmp_path / MANIFEST).read_bytes()]
    assert sum(content.count(b"\n") for content in contents) < 58_000
    unwanted = {"durable_flow", "servers", "_vendor", "state_machine.py"}
    assert {part for name in files for part in name.split("/")} & unwanted == set()
    names = ["durable-conformance", "durable-core", "durable-split"]
    assert read_manifest(tmp_path).versions == {name: version(name) for name in names}
    for name in names:
        assert files[f"{name.replace('-', '_')}/LICENSE"].startswith(b"MIT License")


@pytest.mark.slow
@pytest.mark.parametrize("servers", [False, True])
def test_every_module_of_the_copy_imports_without_the_rest(tmp_path, servers):
    files = real_files(servers)
    update_copy(tmp_path, Manifest(), Manifest(), files)
    sources = [name.removesuffix(".py") for name in files if name.endswith(".py")]
    modules = [name.removesuffix("/__init__").replace("/", ".") for name in sources]
    assert ("durable_conformance.proxy" in modules) == servers
    for_pytest = os.path.dirname(os.path.dirname(pytest.__file__))
    script = f"import sys; sys.path.append({for_pytest!r}); import {', '.join(modules)}"
    done = python_on(tmp_path, "-c", script)
    assert done.returncode == 0, done.stderr


@pytest.mark.slow
def test_the_copy_runs_a_workflow(tmp_path):
    update_copy(tmp_path, Manifest(), Manifest(), real_files(False))
    done = python_on(tmp_path, "-c", WORKFLOW)
    assert done.stdout == "42\n", done.stderr


@pytest.mark.slow
def test_the_copy_explains_that_it_cannot_update_itself(tmp_path):
    update_copy(tmp_path, Manifest(), Manifest(), real_files(False))
    done = python_on(tmp_path, "-m", KIT, "vendor", ".")
    assert done.returncode == 2
    assert "is a vendored copy" in done.stderr


@pytest.mark.slow
def test_a_copy_without_core_runs_beside_the_installed_one(tmp_path):
    assert vendor(tmp_path, "--no-core") == 0
    assert {path.name for path in tmp_path.iterdir()} == {KIT, MANIFEST}
    script = (
        f"from {KIT} import Conformance, harness; from durable_core import Worker; print(harness)"
    )
    printed = subprocess.check_output([sys.executable, "-c", script], cwd=tmp_path, text=True)
    assert str(Path(tmp_path, KIT)) in printed
