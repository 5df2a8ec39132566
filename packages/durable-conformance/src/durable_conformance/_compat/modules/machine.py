"""The former path of `_models.state_machine`."""

import sys

from durable_conformance._models import state_machine

sys.modules[__name__] = state_machine
