"""`durable_core.replaying` of release 0.2."""

from durable_core._compat.moved import forward

forward(__name__, "durable_core.execution.replay_check")
