"""The benchmarks run: what they say is not a test's matter."""

import re
import subprocess
import sys

import pytest

from durable_conformance import servers
from durable_conformance.servers.fixtures import or_say_so


@pytest.mark.slow
def test_the_benchmark_of_sqlite_prints_its_ratios() -> None:
    """One round of the small sizes gives every figure, for both levels of safety."""
    command = [sys.executable, "-m", "conformance.benchmarks.sqlite", "--quick", "--rounds", "1"]
    found = subprocess.run(command, check=True, capture_output=True, text=True).stdout
    assert found.count("ratio") == 4


@pytest.mark.slow
def test_the_benchmark_of_values_prints_a_row_for_each_shape() -> None:
    options = ["--kilobytes=2", "--rounds=1"]
    command = [sys.executable, "-m", "conformance.benchmarks.values", *options]
    found = subprocess.check_output(command, text=True)
    assert found.count("\n| chat history | ") == 2
    assert "\n| geometric mean | " in found


@pytest.mark.slow
def test_the_benchmark_of_compression_prints_times_and_sizes() -> None:
    command = [sys.executable, "-m", "conformance.benchmarks.postgres_compression"]
    found = subprocess.check_output(command, text=True)
    assert (found.count(" ms"), found.count(" kB")) == (4, 4)


@pytest.mark.slow
@pytest.mark.skipif(sys.platform != "linux", reason="reads the CPU time of processes from /proc")
def test_the_benchmark_of_copying_prints_a_row_of_figures() -> None:
    command = [sys.executable, "-m", "conformance.benchmarks.copying", "sqlite", "--workflows=100"]
    assert "\n| sqlite | 100 | " in subprocess.check_output(command, text=True)


@pytest.mark.slow
def test_the_questions_of_a_night_shift_are_asked_among_copies() -> None:
    """Each answer comes with its cost, and shows that the copies are in the states that they were
    copied from.
    """
    command = [
        sys.executable,
        "-m",
        "conformance.benchmarks.night_shift",
        "sqlite",
        "--workflows",
        "1000",
    ]
    found = subprocess.run(command, check=True, capture_output=True, text=True).stdout
    assert found.count("in the command") == 19
    assert "durable: " not in found
    assert "retried 13 workflows" in found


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
    ("workload", "system", "figures"),
    [
        ("cost", "durable, Redis, plain", 5),
        ("cost", "durable, Postgres, async", 5),
        ("cost", "durable-core alone (a one-step workflow), Postgres, async", 5),
        ("snapshot", "durable, Postgres, plain", 4),
    ],
)
def test_the_benchmark_of_jobs_prints_a_row_of_figures(workload, system, figures) -> None:
    options = [workload, "--rounds=1", "--jobs=10", f"--only={system}"]
    command = [sys.executable, "-m", "conformance.benchmarks.jobs", *options]
    _header, _rule, row = subprocess.check_output(command, text=True).splitlines()
    name, *cells = row.strip("| ").split(" | ")
    assert (name, len(cells)) == (system, figures)


@pytest.mark.slow
@pytest.mark.parametrize("store", ["sqlite", "postgres", "redis"])
def test_the_benchmark_of_waiting_workflows_prints_its_figures(store) -> None:
    command = [sys.executable, "-m", "conformance.benchmarks.waiting", store, "--workflows=30"]
    found = subprocess.check_output(command, text=True)
    assert found.startswith("waiting: 30\n")
    assert (found.count(" MB"), found.count(" ms")) == (2, 2)


@pytest.mark.slow
def test_the_benchmark_of_applications_prints_its_ratios() -> None:
    options = ["--rounds=2", "--calls=3"]
    command = [sys.executable, "-m", "conformance.benchmarks.applications", *options]
    found = subprocess.check_output(command, text=True)
    assert found.count("times the async step") == 2
    assert found.count("times the async `start`") == 1
    assert "times the plain ORM transaction" in found.partition("\n| ORM step | ")[2]


@pytest.mark.slow
@pytest.mark.timeout(600)
def test_the_benchmark_of_citus_prints_its_tables() -> None:
    with or_say_so(servers.citus(workers=1)):
        pass  # skips where there is no Citus
    options = ["--rounds=1", "--size=5", "--calls=2"]
    command = [sys.executable, "-m", "conformance.benchmarks.citus", *options]
    found = subprocess.check_output(command, text=True)
    assert found.count("\n| --- |") == 3
    assert "| step | 0 |" in found
    assert "| `transact` that writes another node | 2 |" in found


@pytest.mark.slow
@pytest.mark.timeout(600)
@pytest.mark.skipif(sys.platform != "linux", reason="it reads CPU times from /proc")
def test_the_benchmark_of_scaling_has_a_row_for_each_server() -> None:
    with or_say_so(servers.citus(workers=1)):
        pass  # skips where there is no Citus
    options = ["--workers=1", "--rounds=1", "--size=2"]
    command = [sys.executable, "-m", "conformance.benchmarks.scaling", *options]
    found = subprocess.check_output(command, text=True)
    assert [found.count(f"| {name}") for name in ("Postgres", "Citus", "Redis")] == [1, 3, 4]


@pytest.mark.slow
def test_the_benchmark_of_tenants_prints_its_count() -> None:
    """The first jobs of the backlog do not end in time, so the limit decides the count."""
    command = [sys.executable, "-m", "conformance.benchmarks.tenants", "sqlite", "--backlog=100"]
    found = subprocess.run([*command, "--seconds=900"], check=True, capture_output=True, text=True)
    assert int(found.stdout.partition(" of 100 jobs")[0]) <= 5


@pytest.mark.slow
def test_every_shape_of_growth_runs_to_its_end() -> None:
    command = [sys.executable, "-m", "conformance.benchmarks.growth", "sqlite", "--quick"]
    header, *rows = subprocess.check_output(command, text=True).splitlines()
    assert header.split()[:2] == ["shape", "N"]
    assert len(rows) == 92


@pytest.mark.slow
def test_the_benchmark_of_processes_prints_its_ratio() -> None:
    options = ["--rounds=1", "--workflows=4"]
    command = [sys.executable, "-m", "conformance.benchmarks.processes", *options]
    found = subprocess.check_output(command, text=True)
    assert re.search(r"^ratio: \d+\.\d\d ", found, re.MULTILINE)


@pytest.mark.slow
def test_the_benchmark_of_queues_prints_a_row_for_each_load() -> None:
    options = ["sqlite", "--rounds=1", "--jobs=40"]
    command = [sys.executable, "-m", "conformance.benchmarks.queues", *options]
    assert subprocess.check_output(command, text=True).count("| sqlite |") == 3


@pytest.mark.slow
def test_the_benchmark_of_takeovers_prints_its_delay() -> None:
    command = [sys.executable, "-m", "conformance.benchmarks.takeover", "redis", "--rounds=1"]
    assert re.search(r"began \d+\.\d\d s after", subprocess.check_output(command, text=True))


@pytest.mark.slow
def test_the_benchmark_of_simulate_prints_a_row_for_each_workflow() -> None:
    command = [sys.executable, "-m", "conformance.benchmarks.simulating", "2", "--rounds=1"]
    found = subprocess.check_output(command, text=True)
    assert "\n| five steps | 32 | " in found
    assert "\n| `run.each` of 2 items | " in found


@pytest.mark.slow
@pytest.mark.skipif(sys.platform != "linux", reason="forks its workers")
@pytest.mark.parametrize(
    ("scenario", "store", "rows"),
    [
        ("agent", "sqlite", 1),
        ("cpu", "sqlite", 4),
        ("timers", "redis", 1),
        ("limits", "postgres", 4),
        ("opening", "postgres", 2),
    ],
)
def test_the_benchmark_of_a_fleet_prints_a_row_for_each_case(scenario, store, rows) -> None:
    options = [scenario, f"--stores={store}", "--workers=2", "--quick"]
    command = [sys.executable, "-m", "conformance.benchmarks.fleet", *options]
    found = subprocess.check_output(command, text=True)
    assert found.count(f"\n| {store}, ") == rows + found.count("procrastinate")


@pytest.mark.slow
@pytest.mark.skipif(sys.platform != "linux", reason="forks its workers")
def test_the_benchmark_of_a_fleet_alternates_with_a_baseline() -> None:
    options = ["cheap", "--stores=postgres", f"--baseline={sys.executable}", "--quick"]
    command = [sys.executable, "-m", "conformance.benchmarks.fleet", *options]
    found = subprocess.check_output(command, text=True)
    assert (found.count(" | current | "), found.count(" | baseline | ")) == (1, 1)
