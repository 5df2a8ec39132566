"""The former path of `_models.races`."""

import sys

from durable_conformance._models import races

sys.modules[__name__] = races
