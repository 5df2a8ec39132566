"""The former path of `_runner.engine`."""

import sys

from durable_conformance._runner import engine

sys.modules[__name__] = engine
