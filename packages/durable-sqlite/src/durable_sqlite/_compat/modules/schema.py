"""The former path of `_schema`."""

import sys

from durable_sqlite import _schema

sys.modules[__name__] = _schema
