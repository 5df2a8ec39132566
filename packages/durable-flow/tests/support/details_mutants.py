"""The wrong versions of a failure's details, for `test_flow_mutants.py`."""

from replacing import Mutants

MUTANTS = Mutants()
breaks = MUTANTS.breaks

NOTE = "durable_flow.runtime._engine.records.records:Records.note_details"


@breaks("RUN-DETAILS", "durable_core.history._details:as_field", "details are not recorded")
def _(*_):
    return {}


@breaks("RUN-DETAILS-END", NOTE, "details end with the workflow")
async def _(*_):
    pass


@breaks("RUN-DETAILS-END", NOTE, "the details of the first failure stay")
async def _(real, records, *arguments):
    if "life:details:1" not in records:
        await real(records, *arguments)


@breaks("RUN-DETAILS-REFUSED", "durable_core._steps.storing:_check_fit", "any details fit")
def _(*_):
    pass
