"""The former path of `_schema`."""

import sys

from durable_postgres import _schema

sys.modules[__name__] = _schema
