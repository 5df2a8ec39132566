"""All mutants."""

from mutants import claims, lives, options, queue, records, rules, streams, turns
from mutants.registry import MUTANTS

__all__ = ["MUTANTS", "claims", "lives", "options", "queue", "records", "rules", "streams", "turns"]
