"""The wrong engines for steps that commit with the application's writes."""

from replacing import Mutants

MUTANTS = Mutants()
breaks = MUTANTS.breaks

MODULE = "durable_flow.runtime._steps.transactions"


@breaks("RUN-STEP-TRANSACTIONAL", f"{MODULE}:_Attempt._has_landed", "an error outranks a commit")
async def _(_real, _attempt):
    return False


@breaks(
    "RUN-STEP-TRANSACTIONAL",
    "durable_flow.runtime._steps.transactional:is_test_double",
    "any store runs it at least once",
)
def _(_real, _durable):
    return True


@breaks(
    "RUN-STEP-TRANSACTIONAL-ALONE",
    "durable_flow.runtime.run._progress:transaction_of",
    "a checkpoint outlives the rollback",
)
def _(_real, _workflow):
    return None


@breaks("RUN-STEP-TRANSACTIONAL-TURN", f"{MODULE}:WriteLock.run", "the steps compete for the lock")
async def _(_real, _turn, work):
    return await work()


COMMIT = "durable_flow.runtime._engine.steps.commits:Commit"


@breaks("RUN-TRANSACT-DECIDED", f"{COMMIT}._end_pass", "the exception does not wait for a claim")
def _(_real, _commit):
    return None


@breaks("RUN-TRANSACT-DECIDED", f"{COMMIT}._refuse_if_abandoned", "a late function commits")
def _(_real, _commit):
    return None


@breaks("RUN-TRANSACT-DECIDED", f"{COMMIT}.raise_postponed", "the exception is forgotten")
async def _(_real, _commit):
    return None
