"""The former path of `schedule._round`, under which a codec may have pickled its classes."""

import sys

from durable_flow.schedule import _round

__getattr__ = _round.__getattribute__  # for a thread that already holds this module
sys.modules[__name__] = _round
