"""Workflows and clients for code without an event loop."""

from durable_flow._blocking_client import BlockingClient
from durable_flow._blocking_run import BlockingRun
from durable_flow._blocking_writes import BlockingWrites

__all__ = ["BlockingClient", "BlockingRun", "BlockingWrites"]
