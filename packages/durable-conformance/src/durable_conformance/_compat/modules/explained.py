"""The former path of `_models.linearizability`."""

import sys

from durable_conformance._models import linearizability

sys.modules[__name__] = linearizability
