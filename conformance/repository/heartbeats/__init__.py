"""The pytest plugin for `--heartbeats`, which finds tests that depend on a chance heartbeat."""

import argparse
import importlib
import os
from collections.abc import Generator
from pathlib import Path

import pytest

from conformance.repository.heartbeats.startup import forced_ticks


def _mode(text: str) -> str:
    if text not in ("early", "late") and not text.isdecimal():
        raise argparse.ArgumentTypeError(f"{text!r} is not early, late or a number")
    return text


def pytest_addoption(parser: pytest.Parser) -> None:
    """Adds `--heartbeats`."""
    parser.addoption(
        "--heartbeats",
        type=_mode,
        metavar="early|late|SEED",
        help="force the heartbeats of workers at other moments",
    )


def pytest_configure(config: pytest.Config) -> None:
    """Takes over the heartbeats in this process."""
    config.addinivalue_line("markers", "own_heartbeats(reason): `--heartbeats` does not apply")
    if config.getoption("heartbeats"):
        forced_ticks.install(importlib.import_module("durable_flow.runtime.worker._loop.loop"))


@pytest.hookimpl(wrapper=True)
def pytest_runtest_protocol(item: pytest.Item) -> Generator[None, object, object]:
    """Sets the mode for one test, its fixtures, and the processes that inherit its environment."""
    mode = item.config.getoption("heartbeats")
    with pytest.MonkeyPatch.context() as patch:
        if mode and not item.get_closest_marker("own_heartbeats"):
            patch.setenv(forced_ticks.MODE, mode)
            patch.setenv("PYTHONPATH", str(Path(forced_ticks.__file__).parent), prepend=os.pathsep)
        return (yield)


def pytest_runtest_setup(item: pytest.Item) -> None:
    """Fails a test that opts out and does not say why."""
    marker = item.get_closest_marker("own_heartbeats")
    if marker and not marker.kwargs.get("reason"):
        pytest.fail("`own_heartbeats` needs `reason=`", pytrace=False)
