"""The former path of `schedule._round`, under which a codec may have pickled its classes."""

import sys
from functools import partial

from durable_flow.schedule import _round

__getattr__ = partial(getattr, _round)  # for a thread that already holds this module
sys.modules[__name__] = _round
