"""The path of `_models.linearizability` in the first release."""

import sys
from functools import partial

from durable_conformance._models import linearizability
from durable_core.backend.deprecation import warn

warn(__name__, "durable_conformance.explained")
__getattr__ = partial(getattr, linearizability)  # for a thread that already holds this module
sys.modules[__name__] = linearizability
