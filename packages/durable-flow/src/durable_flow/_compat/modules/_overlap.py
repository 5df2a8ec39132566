"""The former path of `schedule._overlap`, under which a codec may have pickled its classes."""

import sys

from durable_flow.schedule import _overlap

__getattr__ = _overlap.__getattribute__  # for a thread that already holds this module
sys.modules[__name__] = _overlap
