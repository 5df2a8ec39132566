"""The former path of `_runner.pytest_class`."""

import sys

from durable_conformance._runner import pytest_class

sys.modules[__name__] = pytest_class
