"""The former path of `_models.linearizability`."""

import sys

from durable_conformance._models import linearizability

__getattr__ = linearizability.__getattribute__  # for a thread that already holds this module
sys.modules[__name__] = linearizability
