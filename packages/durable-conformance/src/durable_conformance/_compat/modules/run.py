"""The former path of `_runner.run`."""

import sys

from durable_conformance._runner import run

__getattr__ = run.__getattribute__  # for a thread that already holds this module
sys.modules[__name__] = run
