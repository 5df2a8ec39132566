"""What `durable_flow.django.testing` tells the tools, which have to work without Django."""

from concurrent.futures import Executor

step_executor: type[Executor] | None = None
"""The class that runs steps in the test's thread, or `None` until that module is imported."""
