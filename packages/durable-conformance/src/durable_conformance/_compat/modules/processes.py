"""The former path of `_support.processes`."""

import sys
from functools import partial

from durable_conformance._support import processes

__getattr__ = partial(getattr, processes)  # for a thread that already holds this module
sys.modules[__name__] = processes
