"""The kit runs on older cores, and so has its own copy of a private module of core."""

from pathlib import Path

PACKAGES = Path(__file__).parents[2] / "packages"


def test_the_kit_handles_frozen_exceptions_as_core_does():
    of_core = PACKAGES / "durable-core/src/durable_core/_introspection/frozen.py"
    of_kit = PACKAGES / "durable-conformance/src/durable_conformance/_frozen.py"
    assert of_kit.read_text("utf-8") == of_core.read_text("utf-8")
