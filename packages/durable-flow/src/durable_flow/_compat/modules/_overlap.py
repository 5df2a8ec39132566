"""The former path of `schedule._overlap`, under which a codec may have pickled its classes."""

import sys
from importlib import import_module

sys.modules[__name__] = import_module("durable_flow.schedule._overlap")
