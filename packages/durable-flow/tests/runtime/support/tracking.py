"""Sentry with a transport that sends nothing."""

from contextlib import contextmanager

import sentry_sdk
from sentry_sdk.integrations.logging import LoggingIntegration
from sentry_sdk.transport import Transport


class InMemory(Transport):
    def __init__(self):
        super().__init__()
        self.events = []

    def capture_envelope(self, envelope):
        if (event := envelope.get_event()) is not None:
            self.events.append(event)


@contextmanager
def sentry(**options):
    """Yields the events that Sentry would get from the log."""
    transport = InMemory()
    integrations = [LoggingIntegration(**options)]
    client = sentry_sdk.Client(
        transport=transport, default_integrations=False, integrations=integrations
    )
    with sentry_sdk.new_scope() as scope:
        scope.set_client(client)
        yield transport.events
    client.close()


def functions_in(event):
    stacks = [one.get("stacktrace", {}) for one in event["exception"]["values"]]
    return {frame["function"] for stack in stacks for frame in stack.get("frames", ())}
