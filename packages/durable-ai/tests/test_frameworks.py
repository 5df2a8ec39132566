"""The tests that need the frameworks, in one process, so that only that one imports them."""

import subprocess
import sys
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[3]
PLACES = [
    "packages/durable-ai/tests/frameworks",
    "packages/durable-ai/README.md",
    "docs/how-to/agents.md",
]


@pytest.mark.timeout(1200)
@pytest.mark.parametrize("which", ["not slow", pytest.param("slow", marks=pytest.mark.slow)])
def test_agents_and_graphs(which: str) -> None:
    """To see one of them alone: `pytest packages/durable-ai/tests/frameworks -k …`."""
    subprocess.run(
        [sys.executable, "-m", "pytest", "-p", "no:cacheprovider", "-m", which, *PLACES],
        cwd=ROOT,
        check=True,
    )
