"""The former path of `_runner.run`."""

import sys

from durable_conformance._runner import run

sys.modules[__name__] = run
