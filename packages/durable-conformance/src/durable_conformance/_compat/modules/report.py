"""The former path of `_runner.report`."""

import sys

from durable_conformance._runner import report

sys.modules[__name__] = report
