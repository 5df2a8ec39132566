"""`durable_core.bulk` of release 0.2.

It is not another name of `client`, or `import *` would replace the builtin `open`.
"""

from typing import TYPE_CHECKING

from durable_core.backend.deprecation import former_names
from durable_core.client import start_many, workflows

__all__ = ["start_many", "workflows"]


if not TYPE_CHECKING:  # or type checkers would accept any name
    __getattr__ = former_names(__name__, "durable_core._compat.names")
