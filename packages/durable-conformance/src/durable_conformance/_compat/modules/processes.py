"""The former path of `_support.processes`."""

import sys

from durable_conformance._support import processes

__getattr__ = processes.__getattribute__  # for a thread that already holds this module
sys.modules[__name__] = processes
