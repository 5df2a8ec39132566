"""The pytest plugin of `newest`: Sentry is set up before the first import of the tests.

It fails the run if one of our modules does not come from a wheel, or if Sentry's integration of an
agent framework has seen nothing. It works in one process only, and so without `-n`.
"""

import logging
import os
import re
import sys
from collections import Counter
from pathlib import Path

import pytest
import sentry_sdk
from sentry_sdk.envelope import Envelope
from sentry_sdk.integrations.logging import LoggingIntegration
from sentry_sdk.transport import Transport

# The tests of each adapter, and the origin of the spans that Sentry makes for its framework.
ORIGINS = {
    "test_langgraph.py": "auto.ai.langgraph",
    "test_openai_agents.py": "auto.ai.openai_agents",
    "test_pydantic_ai.py": "auto.ai.pydantic_ai",
}

spans = Counter[str]()


class Counting(Transport):
    """Counts the spans of each origin, and sends nothing."""

    def capture_envelope(self, envelope: Envelope) -> None:
        spans.update(re.findall(r'"(auto\.\w+\.\w+)"', envelope.serialize().decode("latin-1")))


for name in "SENTRY_DSN", "SENTRY_SPOTLIGHT":
    os.environ.pop(name, None)

sentry_sdk.init(
    transport=Counting(),
    integrations=[LoggingIntegration(event_level=logging.WARNING)],  # as in the guide
    traces_sample_rate=1.0,
)
_client = sentry_sdk.get_client()


def pytest_runtest_setup() -> None:
    """An example may have set up Sentry in its own way."""
    sentry_sdk.get_global_scope().set_client(_client)


def _modules_outside_wheels() -> list[str]:
    environment = Path(sys.prefix).resolve()
    return [
        f"{name} comes from {file}, and not from a wheel"
        for name, module in list(sys.modules.items())
        if re.fullmatch(r"durable_\w+", name)
        and (file := module.__file__)
        and not Path(file).resolve().is_relative_to(environment)
    ]


def _idle_integrations(session: pytest.Session) -> list[str]:
    files = {item.path.name for item in session.items}
    return [
        f"{file} ran, and Sentry got no span of {origin}"
        for file, origin in ORIGINS.items()
        if file in files and not spans[origin]
    ]


def pytest_sessionfinish(session: pytest.Session) -> None:
    _client.flush()
    print("\nSentry got spans of:", dict(sorted(spans.items())))
    for problem in *_modules_outside_wheels(), *_idle_integrations(session):
        print("FAILED:", problem)
        session.exitstatus = pytest.ExitCode.TESTS_FAILED
