"""`durable_core.tagging` of release 0.2."""

from durable_core._compat.moved import forward

forward(__name__, "durable_core.history.tags")
