"""The step function that is running, and how step functions are called."""

lazy from durable_flow.runtime._functions.sentry import scope_of_turn
lazy from durable_flow.runtime._functions.step_contexts import (
    check_factory,
    entered,
    innermost_factories,
    start_checks,
    step_context,
    step_factories,
)
lazy from durable_flow.runtime._functions.streams import name_of_entries, redirect_tell
lazy from durable_flow.runtime._functions.threads import step_executor
lazy from durable_flow.runtime._functions.wrapped import call_in_loop
lazy from durable_flow.runtime._introspection.decorators import starts_event_loop
lazy from durable_flow.runtime._operations.carrying import Attempting, attempting
lazy from durable_flow.runtime._operations.full_servers import is_server_full
lazy from durable_flow.runtime._steps.calling import CallingStep, calling_step
lazy from durable_flow.runtime._steps.transactional import Recorder, TransactionalStep
lazy from durable_flow.runtime.hooks._policies import FlowPolicy

__all__ = [  # noqa: RUF022 - by subject
    # The running attempt
    "attempting",  # a context variable with the attempt that runs the caller, if any
    "Attempting",  # the workflow, the step and the number of a running attempt
    "calling_step",  # returns the step whose function is the caller, with its store
    "CallingStep",  # the result of `calling_step`
    "FlowPolicy",  # the base class with which a feature changes how its steps are retried
    # The context managers around each attempt, or "step contexts"
    "step_context",  # adds a step context for the workers that begin in a block
    "step_factories",  # a context variable with the factories of the step contexts
    "innermost_factories",  # the factories of the contexts entered inside all others
    "check_factory",  # refuses a function that cannot create a step context
    "entered",  # enters step contexts, for code that calls a step function itself
    "start_checks",  # the checks that refuse a worker which lacks a step context
    "scope_of_turn",  # gives a block its own scope in Sentry
    # Calling a step function
    "step_executor",  # chooses the threads for the plain functions of a block's workers
    "redirect_tell",  # makes `tell` call a function, for a step that runs without a pass
    "name_of_entries",  # returns the step name under which an attempt's `tell` publishes
    "call_in_loop",  # calls a decorated async function in the running event loop
    "starts_event_loop",  # returns whether a decorator runs a function in its own loop
    # A step that writes through an ORM, in the transaction of its record
    "TransactionalStep",  # the base class of such a step's function
    "Recorder",  # runs the step's function, and writes its record
    "is_server_full",  # returns whether an error says that a database has too many clients
]
