"""The former path of `_models.linearizability`."""

import sys
from functools import partial

from durable_conformance._models import linearizability

__getattr__ = partial(getattr, linearizability)  # for a thread that already holds this module
sys.modules[__name__] = linearizability
