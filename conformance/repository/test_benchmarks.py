"""The benchmarks run: what they say is not a test's matter."""

import subprocess
import sys

import pytest


@pytest.mark.slow
@pytest.mark.skipif(sys.platform != "linux", reason="reads the CPU time of processes from /proc")
def test_the_benchmark_of_copying_prints_a_row_of_figures() -> None:
    command = [sys.executable, "-m", "conformance.benchmarks.copying", "sqlite", "--workflows=20"]
    assert "\n| sqlite | 20 | " in subprocess.check_output(command, text=True)


@pytest.mark.slow
def test_the_comparison_prints_a_row_for_each_system_and_draws_a_chart(tmp_path) -> None:
    chart = tmp_path / "chart.svg"
    options = ["--rounds=1", "--scale=0.02", "--only=Postgres", f"--chart={chart}"]
    command = [sys.executable, "-m", "conformance.benchmarks.comparison", *options]
    found = subprocess.check_output(command, text=True)
    for system in ("durable", "durable-core alone", "floor"):
        assert found.count(f"| {system}, Postgres") == 1
    for label in ("durable, Postgres", "durable-core alone, Postgres"):
        assert chart.read_text("utf-8").count(label) == 2


@pytest.mark.slow
@pytest.mark.skipif(sys.platform != "linux", reason="reads the CPU time of processes from /proc")
def test_the_benchmark_of_jobs_prints_a_row_of_figures() -> None:
    system = "durable, Redis, plain"
    options = ["--rounds=1", "--jobs=10", f"--only={system}"]
    command = [sys.executable, "-m", "conformance.benchmarks.jobs", *options]
    _header, _rule, row = subprocess.check_output(command, text=True).splitlines()
    name, *cells = row.strip("| ").split(" | ")
    assert (name, len(cells)) == (system, 5)


@pytest.mark.slow
def test_the_benchmark_of_waiting_workflows_prints_its_figures() -> None:
    command = [sys.executable, "-m", "conformance.benchmarks.waiting", "sqlite", "--workflows=30"]
    found = subprocess.check_output(command, text=True)
    assert found.startswith("waiting: 30\n")
    assert (found.count(" MB"), found.count(" ms")) == (2, 2)


@pytest.mark.slow
def test_some_shapes_of_growth_run_to_their_end() -> None:
    """Each takes a process. The same command without names runs all."""
    shapes = ["chat", "beside_backlog", "beside_tasks", "tagged_tree", "wide_steps_plain"]
    command = [sys.executable, "-m", "conformance.benchmarks.growth", "sqlite", *shapes, "--quick"]
    header, *rows = subprocess.check_output(command, text=True).splitlines()
    assert header.split()[:2] == ["shape", "N"]
    assert [row.split()[0] for row in rows] == shapes
