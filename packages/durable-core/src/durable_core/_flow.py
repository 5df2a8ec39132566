"""What `durable-flow` and `durable-console` need from core beyond its public names.

Both pin core's minor version, so a name here may change with each one. Nobody else may import this
module: a store, the conformance kit and `durable-ai` work with every later core below 1.0.
"""

from durable_core.backend._wrappers import prefers

__all__ = ["prefers"]
