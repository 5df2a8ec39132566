"""The former path of `_models.races`."""

import sys
from functools import partial

from durable_conformance._models import races

__getattr__ = partial(getattr, races)  # for a thread that already holds this module
sys.modules[__name__] = races
