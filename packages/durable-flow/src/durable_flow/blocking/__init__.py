"""Workflows and clients for code without an event loop."""

from durable_flow._blocking_run import BlockingRun
from durable_flow._bridge.writes import BlockingWrites
from durable_flow.blocking._client import BlockingClient

__all__ = ["BlockingClient", "BlockingRun", "BlockingWrites"]
