"""The workflow function that is running, and the threads that run it."""

lazy from durable_flow.runtime._failure_report import failed_steps_in, list_names
lazy from durable_flow.runtime._functions.versions import (
    as_first_version,
    combine,
    version_of,
    versions_of,
)
lazy from durable_flow.runtime._introspection.futures import retrieve_error, share_with_thread
lazy from durable_flow.runtime._introspection.lazy_imports import finish_own_imports
lazy from durable_flow.runtime._introspection.threads import frames_of_thread
lazy from durable_flow.runtime._introspection.unwinding import unnoticed
lazy from durable_flow.runtime._turns_of import turns_of
lazy from durable_flow.runtime.execution._replay.inputs import why_unreadable
lazy from durable_flow.runtime.hooks._relay import Ended, Obstacle, Relay
lazy from durable_flow.runtime.run._run import trusted_hooks

__all__ = [  # noqa: RUF022 - by subject
    "trusted_hooks",  # returns the hooks of a run, without the checks of `hooks_of`
    "turns_of",  # returns a run's turn hook, with the members that only flow uses
    "finish_own_imports",  # performs flow's lazy imports, so that no pass has to
    # Versions of a workflow function
    "version_of",  # returns the `version=` of a function
    "versions_of",  # returns each version that `combine` has merged into a function
    "combine",  # returns one function for two versions of a workflow
    "as_first_version",  # returns a function that records no version, for test tools
    "why_unreadable",  # returns why no version could read an input, for `durable replay`
    # A workflow function in another thread
    "Relay",  # what a pass has to know of the thread that runs its workflow function
    "Ended",  # raised in a task that still uses a pass that is over
    "Obstacle",  # why the worker's cache cannot keep a workflow that runs in a thread
    "share_with_thread",  # tells the pass that a thread will complete a future
    "frames_of_thread",  # returns the stack of another thread
    # Exceptions
    "unnoticed",  # marks a function whose `finally` is no cleanup of the workflow
    "retrieve_error",  # keeps asyncio from logging the exception of a task
    "failed_steps_in",  # returns the calls whose failures have caused an exception
    "list_names",  # shortens a list of calls for an error message
]
