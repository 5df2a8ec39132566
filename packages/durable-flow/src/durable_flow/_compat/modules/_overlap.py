"""The former path of `schedule._overlap`, under which a codec may have pickled its classes."""

import sys
from functools import partial

from durable_flow.schedule import _overlap

__getattr__ = partial(getattr, _overlap)  # for a thread that already holds this module
sys.modules[__name__] = _overlap
