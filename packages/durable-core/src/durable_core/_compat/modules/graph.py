"""`durable_core.graph` of the first release."""

from durable_core._compat.moved import moved

with moved(__name__, "durable_flow.graph"):
    from durable_flow._compat.graph import Graph, Handle, Node, Source, run_durably

__all__ = ["Graph", "Handle", "Node", "Source", "run_durably"]
