"""The former path of `_sql`."""

import sys

from durable_sqlite import _sql

sys.modules[__name__] = _sql
