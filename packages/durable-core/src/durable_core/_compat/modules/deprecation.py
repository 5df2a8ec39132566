"""`durable_core.deprecation` of release 0.2."""

from durable_core._compat.moved import forward

forward(__name__, "durable_core.backend.deprecation")
