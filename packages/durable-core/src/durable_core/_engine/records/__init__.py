"""The records of a workflow, as known to one pass, and the pass's additions."""

from durable_core._engine.records.claim import Claim
from durable_core._engine.records.copies import copy_of
from durable_core._engine.records.records import Records

__all__ = ["Claim", "Records", "copy_of"]
