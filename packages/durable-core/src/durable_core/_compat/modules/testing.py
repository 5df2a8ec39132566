"""`durable_core.testing` of the first release."""

from durable_core._compat.moved import moved

with moved(__name__, "durable_conformance.testing"):
    from durable_conformance._compat.testing import crash_everywhere, one_pass
    from durable_conformance.testing import ManualClock, Messages, Survived

__all__ = ["ManualClock", "Messages", "Survived", "crash_everywhere", "one_pass"]
