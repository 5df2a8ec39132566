"""What `durable_flow.django.testing` passes to the test tools, which must not import Django."""

from concurrent.futures import Executor

step_executor: type[Executor] | None = None
"""The class that runs steps in the test's thread, or `None` until that module is imported."""
