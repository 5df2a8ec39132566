"""The former path of `_support.subprocess_main`."""

import sys

from durable_conformance._support import subprocess_main

sys.modules[__name__] = subprocess_main
