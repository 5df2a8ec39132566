"""`durable_core.sizes` of release 0.2."""

from durable_core._compat.moved import forward

forward(__name__, "durable_core.backend.sizes")
