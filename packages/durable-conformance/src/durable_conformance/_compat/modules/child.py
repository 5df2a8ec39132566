"""The former path of `_support.subprocess_main`."""

import sys
from functools import partial

from durable_conformance._support import subprocess_main

__getattr__ = partial(getattr, subprocess_main)  # for a thread that already holds this module
sys.modules[__name__] = subprocess_main
