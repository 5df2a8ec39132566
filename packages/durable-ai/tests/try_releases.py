"""The lowest release of each framework that the package allows, and the newest one there is, which
it may not allow yet.

Those change from day to day, so pytest runs this file only if it is named.
"""

import os
import subprocess
import sys
import tomllib
from pathlib import Path

import pytest

PACKAGE = Path(__file__).parents[1]


@pytest.mark.timeout(1200)
@pytest.mark.parametrize("release", ["lowest", "newest"])
@pytest.mark.parametrize(
    ("extra", "distributions", "tests"),
    [
        (
            "langgraph",
            ["langgraph"],
            [
                "test_langgraph.py",
                "test_langgraph_saver.py",
                "test_approvals_of_graphs.py",
                "test_cache_of_graphs.py",
            ],
        ),
        (
            "openai-agents",
            ["openai-agents"],
            ["test_openai_agents.py", "test_openai_turns.py", "test_approvals.py"],
        ),
        (
            "pydantic-ai",
            ["pydantic-ai-slim", "pydantic-graph"],
            [
                "test_pydantic_ai.py",
                "test_their_examples.py",
                "test_approvals.py",
                "test_their_suite.py",
            ],
        ),
    ],
)
def test_a_release_passes_the_same_tests(
    tmp_path: Path, extra: str, distributions: list[str], tests: list[str], release: str
) -> None:
    """In front of the one that is installed.

    Where the newest fails, what is printed says what has to change here.
    """
    extras = tomllib.loads((PACKAGE / "pyproject.toml").read_text())["project"][
        "optional-dependencies"
    ]
    lowest = extras[extra][0].partition(">=")[2].partition(",")[0]
    lowest += ".0" * (2 - lowest.count("."))
    packages = [f"{name}=={lowest}" if release == "lowest" else name for name in distributions]
    subprocess.run(
        ["uv", "pip", "install", "--quiet", "--no-deps", "--target", tmp_path, *packages],
        check=True,
    )
    environment = {**os.environ, "PYTHONPATH": str(tmp_path)}

    said = f"from importlib.metadata import version; print(version({distributions[0]!r}))"
    version = subprocess.run(
        [sys.executable, "-c", said], env=environment, capture_output=True, text=True, check=True
    )
    assert release == "newest" or version.stdout.strip() == lowest

    files = [
        str(PACKAGE / "tests" / "frameworks" / name)
        for name in [*tests, "test_replaced_methods.py", "test_stored_histories.py"]
    ]
    subprocess.run(
        [sys.executable, "-m", "pytest", "-p", "no:cacheprovider", "-m", "", *files],
        env=environment,
        check=True,
    )
