"""The words of the product that the explorer understands. Change them here if those change."""

import re

DOES_NOT_UNDO = re.compile(r"(not|n't) undo")
HAS_ACTED = re.compile(r"already acted on|recorded as the result|does not run again")
RETRY_IS_FUTILE = re.compile(r"retry cannot help|retry is refused|OutcomeUnknown")
ENDS_IT = re.compile(r"\bend it", re.IGNORECASE)
CANCEL_ACTS = re.compile(r"is retried|will be cancelled")
ONLY_A_RETRY_RUNS = re.compile(r"only `durable retry( --force)?` runs")
NO_CLEANUP = re.compile(r"without cleanup")
IS_RECORDED = re.compile(r"recorded; the workflow")
