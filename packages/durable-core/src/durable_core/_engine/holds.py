"""What a new call asks before it begins, for `run.hold`."""

from durable_core._hold_slots import as_enclosing as as_enclosing
from durable_core.hooks.gate import Guard as Guard
