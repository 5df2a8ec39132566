"""`durable_core.bulk` of release 0.2."""

from durable_core._compat.moved import forward

forward(__name__, "durable_core.client")
