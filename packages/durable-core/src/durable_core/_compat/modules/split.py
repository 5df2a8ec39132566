"""`durable_core.split` of the first release."""

from durable_core._compat.moved import moved

with moved(__name__, "durable_split"):
    from durable_split import SplitDurable

__all__ = ["SplitDurable"]
