"""The former path of `_runner.gaps`."""

import sys

from durable_conformance._runner import gaps

sys.modules[__name__] = gaps
