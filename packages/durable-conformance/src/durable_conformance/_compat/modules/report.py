"""The former path of `_runner.report`."""

import sys

from durable_conformance._runner import report

__getattr__ = report.__getattribute__  # for a thread that already holds this module
sys.modules[__name__] = report
