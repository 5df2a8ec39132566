"""The former path of `schedule._plan`, under which a codec may have pickled its classes."""

import sys

from durable_flow.schedule import _plan

__getattr__ = _plan.__getattribute__  # for a thread that already holds this module
sys.modules[__name__] = _plan
