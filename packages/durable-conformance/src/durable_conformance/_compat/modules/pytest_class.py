"""The former path of `_runner.pytest_class`."""

import sys

from durable_conformance._runner import pytest_class

__getattr__ = pytest_class.__getattribute__  # for a thread that already holds this module
sys.modules[__name__] = pytest_class
