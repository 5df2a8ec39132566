"""The former path of `schedule._plan`, under which a codec may have pickled its classes."""

import sys
from functools import partial

from durable_flow.schedule import _plan

__getattr__ = partial(getattr, _plan)  # for a thread that already holds this module
sys.modules[__name__] = _plan
