"""The format of the records that the engine writes, for the engine and for tools that read records.

`durable_flow.runtime.history.reader` reads a whole history as calls, which is what most tools need.

The functions do no I/O. The functions read the result of `checkpointer.load`, or build a key or a
value. A step's result and an answer are stored under the name of the call, unchanged. The engine's
own records have a prefix from `durable_core.keys`:

| Key | Value |
| --- | --- |
| `failed:<step>` | `{kind, message}`: an exception that the step lists in `failures` |
| `again:<n>:<call>` | `{kind, message, attempt, due}`: a failed attempt; `None`: a new round |
| `again:<n>:<step>` | the same with `raised`: an exception that the workflow has acted on |
| `again:<n>:<call>` | `{revived: true}`: after `revive`, the failed call may run again |
| `again:<n>:<step>` | `{revived: false}`: the workflow has failed at a step without a record |
| `start:<step>` | `{pass, returns}`, or a bare token: an `at_most_once` step is about to run |
| `sleep:<call>`, `until:<call>`, `clock:<call>` | a deadline or the time, in ISO 8601 |
| `inbox:<n>`; `read:<call>` | a message; the key of the last one that the call has read |
| `life:`; `life:<marker>` | the run's id, from `Again` or a message; the markers below |
| `life:start`; `life:checkpoint:<n>:<step>` | see `starts`; a step's progress |
| `child:<call>` | the id of the child workflow |
| `ended:<child id>` | `{value}`, or `{kind, message}`: "Failed", "Cancelled" or "Deleted" |
| `parent:` | `[workflow, call]`, followed by the parent's run id after its first `Again` |
| `began:<token>` | `{lapses, crashes}` to detect crash loops; `None`: a failed child runs again |
| `began:<token>` | `{lost}`, beside the last such count: the lapses, to show the lost workers |
| `began:<token>, requeued` | `{requeued}`: the lapses that the next delivery keeps |
| `began:<token>, ended` | `{told}`: the failure that a child reports to its parent |
| `cancel:` | the reason of a request to cancel |
| `cancelled:` | `{call, at}`: the call that raises `Cancelled`, and when it was chosen |
| `outcome:` | the result, or `{"cancelled:": reason}` |

The formats are in these modules. The public names of those with an underscore are imported from
here. A fork copies only the markers in bold, except in a workflow from data format 1.

| Module | What is stored | Markers under `life:` |
| --- | --- | --- |
| `starts`, `_start_checks`, `_deadlines`, `_context` | a start: its options and context | start |
| `tags` | tags | **tagged** |
| `signals`, `messages` | a signal; a message and its reply | **refused** |
| `_named_options` | the options in a message | |
| `_reads` | what a pass has read | asked, **answered** |
| `_calls` | which run a message with `start=` belongs to | |
| `_results` | which keys begin or end a call | |
| `_times` | sleeps, timeouts and other moments | background, start:at |
| `_backoffs` | the backoff of a workflow that is woken early | backoff |
| core's `_retries` | a failed attempt, and a recorded failure | |
| `_lost_attempts`, `_interruptions` | an attempt that has no end | attempt |
| `reasons`, `_traces` | the texts of a failure | details |
| `_revivals` | what `revive` runs again | revivable, needs-revive, collected |
| `_refusals` | what a retry must not go past | followed, in-handler |
| `bad_ends` | an end that has a handler | bad end |
| `_cancellation` | a cancellation, and the outcome | told, held-up, passed-over, skipped |
| | what it has left undone | cut, went-on, unseen, after-yield |
| | the steps of cleanups and shields | in-except, in-shield, failed, failed-since-cancel |
| `_arrival` | from when a cancellation counts | cancel-counts-from, spared, awaits-parent |
| `_children`, `_child_ids` | a parent and its child | child, replaced, deleting, lost |
| `_revived_children` | a failed child that may run again | revives |
| `waiters` | a wait for another workflow's end | waits |
| `_sagas` | the sagas | **saga**, saga-entered, saga-open, saga-closed |
| | what a block has caught or awaits | saga-abandoned, saga-signal, saga-shut, saga-child |
| `runtime._holds.records` | the slots of limits | hold, left, lists, bequest |
| `_order`, `_ticks` | the path of a replay | **order**, **patch**, each |
| | where a retried step returns | keeps-position, position-fits |
| `_versions` | which version of its function a run has | |
| `_engine_mark` | that only a later release can go on | |
| `_records` | the progress of steps and passes | checkpoint, cached, ending, **format** |
| | what a library notes | library |
| core's `sealing`, `_codec_note` | a failure under an encrypting codec | **codec** |
| `_snoozes` | the wait of a job that snoozes, and its early end | |
| `_profiles` | a worker's versions, and that its queues share slots | |
| `_forks` | what a fork copies and adds | fork |

A marker whose prefix is public is described in `durable_core.keys`.

Example:
    records = await store.checkpointer.load("order/1")
    attempt = history.last_attempt(records, "charge")
    if attempt is not None:
        print(attempt.number, attempt.kind, attempt.due)
"""

from durable_core.engines.records import (
    Attempt,
    History,
    RecordedFailure,
    attempt_count,
    attempt_key,
    attempt_keys,
    exhausted_key,
    failure_key,
    last_attempt,
    next_attempt_due,
    next_attempt_key,
    read_attempt,
    read_failure,
    read_outcome,
)
from durable_core.keys import call_of
from durable_flow.runtime.history._cancellation import (
    CancellationPoint,
    cancellation_point,
    cancellation_warnings,
    cancelled_outcome,
    is_cancellation_pending,
)
from durable_flow.runtime.history._children import (
    child_end_key,
    child_end_record,
    child_failure_kind,
    children,
    parent_of,
    parent_record,
)
from durable_flow.runtime.history._lost_attempts import is_outcome_unknown
from durable_flow.runtime.history._order import truncate_order
from durable_flow.runtime.history._records import (
    OVERDUE_STEP,
    RUNNING_STEP,
    CrashCount,
    began_key,
    checkpoint_count,
    checkpoint_key,
    crash_count,
    failure_report_key,
    failure_report_record,
    format_1_keys,
    reported_failure,
)

__all__ = [
    "OVERDUE_STEP",
    "RUNNING_STEP",
    "Attempt",
    "CancellationPoint",
    "CrashCount",
    "History",
    "RecordedFailure",
    "attempt_count",
    "attempt_key",
    "attempt_keys",
    "began_key",
    "call_of",
    "cancellation_point",
    "cancellation_warnings",
    "cancelled_outcome",
    "checkpoint_count",
    "checkpoint_key",
    "child_end_key",
    "child_end_record",
    "child_failure_kind",
    "children",
    "crash_count",
    "exhausted_key",
    "failure_key",
    "failure_report_key",
    "failure_report_record",
    "format_1_keys",
    "is_cancellation_pending",
    "is_outcome_unknown",
    "last_attempt",
    "next_attempt_due",
    "next_attempt_key",
    "parent_of",
    "parent_record",
    "read_attempt",
    "read_failure",
    "read_outcome",
    "reported_failure",
    "truncate_order",
]
