"""The private names of `durable_core.history` with which flow and the console read records."""

from durable_core.history._calls import (
    JOINED,
    JOINED_READ,
    WAITING_PREFIX,
    calls_in,
    has_waiting_key,
    last_cancelled,
    waiting_calls,
)
from durable_core.history._cancellation import (
    CANCELLED_MENTION,
    GIVE_UP,
    LEFT_OUT,
    STOPPING,
    HoldUp,
    cancel_reason,
    failed_cleanup_steps,
    given_up,
    has_ended_as_cancelled,
    has_raised_cancelled,
    last_hold_up,
    open_hold_up,
)
from durable_core.history._cautions import CHECK_LOST, command_line, is_lost_attempt
from durable_core.history._child_ids import batch_of, has_default_id, is_group, is_item
from durable_core.history._children import child_of, end_key, read_child_result, started_by
from durable_core.history._context import CONTEXT, context_of, with_context
from durable_core.history._deadlines import current_deadline, is_cancelled_by_deadline
from durable_core.history._details import (
    as_noted,
    attach_details,
    details_in,
    details_of,
    readable_details,
    without_details,
)
from durable_core.history._handlers import (
    HANDLER_SUFFIX,
    HandledError,
    HandlerInput,
    handled_job,
    handlers_in,
    read_handler_input,
)
from durable_core.history._holds import Held, noted_lists, open_holds
from durable_core.history._interruptions import Interrupted, read_interruptions
from durable_core.history._later_waits import ended_waits, signal_of
from durable_core.history._lost_attempts import (
    counted_steps,
    noted_result_type,
    read_begun_key,
    unsettled_starts,
)
from durable_core.history._order import StoredOrder, has_order
from durable_core.history._reads import is_empty_read, last_read, noted_before_wait
from durable_core.history._records import (
    FOR_ENGINE,
    is_pass_marker,
    most_lapses,
    noted_losses,
    read_checkpoint_key,
    unnoted_losses,
)
from durable_core.history._results import (
    RESULT_PREFIXES,
    WAITING_PREFIXES,
    call_at_work,
    calls_announced_by,
    has_result,
    progress_keys,
    result_keys,
)
from durable_core.history._retries import (
    attempt_position,
    ends_with_reset,
    is_lost,
    is_reset,
    read_caught,
)
from durable_core.history._revivals import (
    HAS_WAITED,
    NEEDS_REVIVE,
    REVIVED,
    noted_steps,
    tried_since_revival,
)
from durable_core.history._revived_children import (
    awaits_revived_child,
    has_failed_child,
    is_following,
    is_reopened,
)
from durable_core.history._times import sleep_end, wait_deadline
from durable_core.history._traces import is_about_unparsed, step_in_trace, trace_without_step
from durable_core.history.signals import _LateSignal as LateSignal  # pyright: ignore[reportPrivateUsage]
from durable_core.history.signals import _untaken_signals as untaken_signals  # pyright: ignore[reportPrivateUsage]

__all__ = [
    "CANCELLED_MENTION",
    "CHECK_LOST",
    "CONTEXT",
    "FOR_ENGINE",
    "GIVE_UP",
    "HANDLER_SUFFIX",
    "HAS_WAITED",
    "JOINED",
    "JOINED_READ",
    "LEFT_OUT",
    "NEEDS_REVIVE",
    "RESULT_PREFIXES",
    "REVIVED",
    "STOPPING",
    "WAITING_PREFIX",
    "WAITING_PREFIXES",
    "HandledError",
    "HandlerInput",
    "Held",
    "HoldUp",
    "Interrupted",
    "LateSignal",
    "StoredOrder",
    "as_noted",
    "attach_details",
    "attempt_position",
    "awaits_revived_child",
    "batch_of",
    "call_at_work",
    "calls_announced_by",
    "calls_in",
    "cancel_reason",
    "child_of",
    "command_line",
    "context_of",
    "counted_steps",
    "current_deadline",
    "details_in",
    "details_of",
    "end_key",
    "ended_waits",
    "ends_with_reset",
    "failed_cleanup_steps",
    "given_up",
    "handled_job",
    "handlers_in",
    "has_default_id",
    "has_ended_as_cancelled",
    "has_failed_child",
    "has_order",
    "has_raised_cancelled",
    "has_result",
    "has_waiting_key",
    "is_about_unparsed",
    "is_cancelled_by_deadline",
    "is_empty_read",
    "is_following",
    "is_group",
    "is_item",
    "is_lost",
    "is_lost_attempt",
    "is_pass_marker",
    "is_reopened",
    "is_reset",
    "last_cancelled",
    "last_hold_up",
    "last_read",
    "most_lapses",
    "noted_before_wait",
    "noted_lists",
    "noted_losses",
    "noted_result_type",
    "noted_steps",
    "open_hold_up",
    "open_holds",
    "progress_keys",
    "read_begun_key",
    "read_caught",
    "read_checkpoint_key",
    "read_child_result",
    "read_handler_input",
    "read_interruptions",
    "readable_details",
    "result_keys",
    "signal_of",
    "sleep_end",
    "started_by",
    "step_in_trace",
    "trace_without_step",
    "tried_since_revival",
    "unnoted_losses",
    "unsettled_starts",
    "untaken_signals",
    "wait_deadline",
    "waiting_calls",
    "with_context",
    "without_details",
]
