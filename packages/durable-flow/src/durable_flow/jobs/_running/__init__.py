"""How a job runs: as a workflow of one step, which may snooze. Begin at `workflow`."""

# A package comes before its modules, or two threads that import them can deadlock.
from durable_flow import workflows as workflows
