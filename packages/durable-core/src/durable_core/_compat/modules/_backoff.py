"""`durable_core._backoff` of release 0.2, which pickles of a `Retry` name."""

from durable_core._compat.moved import forward

forward(__name__, "durable_core._engine.retry")
