"""The former path of `_models.state_machine`."""

import sys

from durable_conformance._models import state_machine

__getattr__ = state_machine.__getattribute__  # for a thread that already holds this module
sys.modules[__name__] = state_machine
