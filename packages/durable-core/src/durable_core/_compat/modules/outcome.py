"""`durable_core.outcome` of the first release."""

from durable_core._compat.moved import moved

with moved(__name__, "durable_core.execution"):
    from durable_core.contract import Wait
    from durable_core.execution import Blocked, Completed, Outcome, Sleeping, folded

__all__ = ["Blocked", "Completed", "Outcome", "Sleeping", "Wait", "folded"]
