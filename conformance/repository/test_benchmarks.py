"""The benchmarks run: what they say is not a test's matter."""

import subprocess
import sys

import pytest


@pytest.mark.slow
@pytest.mark.skipif(sys.platform != "linux", reason="reads the CPU time of processes from /proc")
def test_the_benchmark_of_copying_prints_a_row_of_figures() -> None:
    command = [sys.executable, "-m", "conformance.benchmarks.copying", "sqlite", "--workflows=100"]
    assert "\n| sqlite | 100 | " in subprocess.check_output(command, text=True)


@pytest.mark.slow
def test_the_comparison_prints_a_row_for_each_store_and_draws_a_chart(tmp_path) -> None:
    chart = tmp_path / "chart.svg"
    options = ["--rounds=1", "--scale=0.05", f"--chart={chart}"]
    command = [sys.executable, "-m", "conformance.benchmarks.comparison", *options]
    found = subprocess.check_output(command, text=True)
    assert (found.count("| durable, "), found.count("| floor, ")) == (3, 3)
    assert found.count("| durable-core alone, ") == 2
    for label in ("durable, Postgres", "durable-core alone, Postgres"):
        assert chart.read_text("utf-8").count(label) == 2


@pytest.mark.slow
@pytest.mark.skipif(sys.platform != "linux", reason="reads the CPU time of processes from /proc")
@pytest.mark.parametrize(
    "system",
    [
        "durable, Redis, plain",
        "durable, Postgres, async",
        "durable-core alone (a one-step workflow), Postgres, async",
    ],
)
def test_the_benchmark_of_jobs_prints_a_row_of_figures(system) -> None:
    options = ["--rounds=1", "--jobs=10", f"--only={system}"]
    command = [sys.executable, "-m", "conformance.benchmarks.jobs", *options]
    _header, _rule, row = subprocess.check_output(command, text=True).splitlines()
    name, *cells = row.strip("| ").split(" | ")
    assert (name, len(cells)) == (system, 5)


@pytest.mark.slow
@pytest.mark.parametrize("store", ["sqlite", "postgres", "redis"])
def test_the_benchmark_of_waiting_workflows_prints_its_figures(store) -> None:
    command = [sys.executable, "-m", "conformance.benchmarks.waiting", store, "--workflows=30"]
    found = subprocess.check_output(command, text=True)
    assert found.startswith("waiting: 30\n")
    assert (found.count(" MB"), found.count(" ms")) == (2, 2)


@pytest.mark.slow
def test_every_shape_of_growth_runs_to_its_end() -> None:
    command = [sys.executable, "-m", "conformance.benchmarks.growth", "sqlite", "--quick"]
    header, *rows = subprocess.check_output(command, text=True).splitlines()
    assert header.split()[:2] == ["shape", "N"]
    assert len(rows) == 92
