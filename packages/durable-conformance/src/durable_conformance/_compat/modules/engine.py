"""The former path of `_runner.engine`."""

import sys

from durable_conformance._runner import engine

__getattr__ = engine.__getattribute__  # for a thread that already holds this module
sys.modules[__name__] = engine
