"""The former path of `_compat.state_machine`."""

import sys
from functools import partial

from durable_conformance._compat import state_machine

__getattr__ = partial(getattr, state_machine)  # for a thread that already holds this module
sys.modules[__name__] = state_machine
