"""Forwards `fork` to `durable-flow`, where it has moved."""

from importlib import import_module

from durable_core._compat.moved import needs

with needs("durable_core.fork", "durable_flow.fork"):
    fork: object = import_module("durable_flow.fork").fork
