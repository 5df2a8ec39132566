"""How the arguments of a call are checked, stored and read back. Begin at `signature`."""

# A package comes before its modules, or two threads that import them can deadlock.
from durable_flow import workflows as workflows
