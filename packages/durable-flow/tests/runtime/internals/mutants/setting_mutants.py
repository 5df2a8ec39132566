"""The wrong engines for the clauses about refused stores and settings."""

from replacing import Mutants

MUTANTS = Mutants()
breaks = MUTANTS.breaks


@breaks("RUN-RISK", "durable_core.backend.risks:_is_named", "any name accepts every risk")
def _(real, _risk):
    return real("evictions")


@breaks("RUN-SETTING", "durable_core.backend.settings:_find_flaw", "an unfinished name passes")
def _(_real, _name):
    return None
