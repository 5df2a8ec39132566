"""`.ci/touched` finds what has changed, and runs all of its tests."""

import shutil
import subprocess
from pathlib import Path

import pytest

from conformance.repository import touched

CORE, FLOW = "packages/durable-core", "packages/durable-flow"
OF_ENGINES = [f"{CORE}/tests", f"{FLOW}/tests/both_engines", f"{FLOW}/tests/runtime"]


def selected(*changed):
    return [path.as_posix() for path in touched.select(map(Path, changed))]


def test_an_integration_selects_its_folder_and_not_the_whole_package():
    paths = selected(f"{FLOW}/src/durable_flow/sqlalchemy/__init__.py")
    assert f"{FLOW}/tests/sqlalchemy" in paths
    assert f"{FLOW}/tests/django" not in paths


@pytest.mark.parametrize(
    ("changed", "expected"),
    [
        (f"{CORE}/src/durable_core/_backoff.py", OF_ENGINES),
        (f"{CORE}/src/durable_core/deleted/module.py", OF_ENGINES),
        (f"{FLOW}/src/durable_flow/runtime/_engine/replay.py", OF_ENGINES),
        (f"{FLOW}/tests/saga/conftest.py", [f"{FLOW}/tests/saga"]),
        (f"{FLOW}/tests/support/job_bench.py", [f"{FLOW}/tests"]),
        (f"{FLOW}/tests/django/project/settings.py", [f"{FLOW}/tests/django"]),
        (f"{FLOW}/pyproject.toml", [FLOW]),
        (
            "packages/durable-redis/src/durable_redis/lua/new.lua",
            ["conformance/test_redis.py", "packages/durable-redis/tests"],
        ),
        (
            "packages/durable-split/src/durable_split/_durable.py",
            ["conformance/test_memory.py", "packages/durable-split/tests"],
        ),
        ("conformance/faults/worker.py", ["conformance/faults"]),
        ("docs/index.md", ["conformance/repository", "docs/index.md", "examples/tests"]),
        ("docs/guide/04-jobs.md", ["conformance/repository", "examples/tests"]),
        (".ci/run", ["conformance/repository"]),
        ("uv.lock", ["conformance", "docs", "examples", "packages"]),
    ],
)
def test_a_file_selects_the_tests_of_its_folder(changed, expected):
    assert selected(changed) == expected


def test_no_test_is_selected_twice():
    changed = f"{FLOW}/tests/saga/test_finish.py", f"{FLOW}/src/durable_flow/_carry.py"
    assert selected(*changed) == [f"{FLOW}/tests"]


def git(*arguments):
    settings = ["-c", "user.name=Test", "-c", "user.email=test@example.com"]
    subprocess.run(["git", *settings, "-c", "commit.gpgsign=false", *arguments], check=True)


def write(name, text="changed"):
    Path(name).parent.mkdir(parents=True, exist_ok=True)
    Path(name).write_text(text)


def commit():
    git("add", "--all")
    git("commit", "--message", "a change")


@pytest.fixture
def branch(tmp_path, monkeypatch):
    """Enters a new branch of a small repository, whose only test is slow and fails."""
    if shutil.which("git") is None:
        pytest.skip("git is not installed")
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(touched, "ROOT", tmp_path)
    git("init", "--initial-branch=main")
    write("pytest.ini", "[pytest]\naddopts = -m 'not slow'\nmarkers = slow")
    write("packages/shop/src/shop/orders.py", "")
    write(
        "packages/shop/tests/orders/test_orders.py",
        "import pytest\n@pytest.mark.slow\ndef test_total(): assert False",
    )
    commit()
    git("switch", "--create", "work")


def test_committed_moved_and_new_files_count_but_not_the_work_of_others(branch):
    git("switch", "main")
    write("theirs.py")
    commit()
    git("switch", "work")
    write("committed.py")
    commit()
    git("mv", "pytest.ini", "moved.ini")
    write("a naïve name.py")
    changed = set(map(str, touched.changed_since(touched.default_base())))
    assert changed == {"committed.py", "pytest.ini", "moved.ini", "a naïve name.py"}


def test_a_test_elsewhere_is_selected_if_it_names_the_module(branch):
    write("examples/test_guide.py", "from shop.orders import total")
    write("examples/test_other.py", "from shop.orders_of_old import total")
    paths = selected("packages/shop/src/shop/orders.py")
    assert paths == ["examples/test_guide.py", "packages/shop/tests/orders"]


@pytest.mark.parametrize(("argv", "said"), [([], "--since=HEAD~1"), (["--since=mian"], "mian")])
def test_a_run_that_would_test_nothing_fails(branch, argv, said):
    with pytest.raises(SystemExit, match=said):
        touched.main(argv)


def test_without_a_common_commit_it_says_how_to_get_one(branch):
    git("checkout", "--orphan", "as-in-a-shallow-clone")
    write("packages/shop/src/shop/orders.py", "another history")
    commit()
    with pytest.raises(SystemExit, match="git fetch --unshallow"):
        touched.main(["--list"])


def test_a_change_that_touches_no_test_can_be_allowed(branch):
    assert touched.main(["--allow-empty"]) == 0


@pytest.mark.slow
def test_so_can_one_that_touches_only_nightly_tests(branch):
    write("pytest.ini", "[pytest]\nmarkers = nightly")
    write(
        "packages/shop/tests/orders/test_orders.py",
        "import pytest\n@pytest.mark.nightly\ndef test_total(): assert False",
    )
    assert touched.main(["-n", "0"]) == pytest.ExitCode.NO_TESTS_COLLECTED
    assert touched.main(["-n", "0", "--allow-empty"]) == 0


@pytest.mark.slow
def test_a_slow_test_of_the_changed_folder_fails_the_run(branch, capfd):
    write("packages/shop/src/shop/orders.py")
    assert touched.main(["-n", "0", "--allow-empty"]) == 1
    assert "1 failed" in capfd.readouterr().out
