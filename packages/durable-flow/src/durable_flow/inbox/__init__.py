"""Message handlers: messages change a workflow's state, and the workflow waits for a condition."""

from durable_flow.inbox._inbox import BlockingInbox, Inbox

__all__ = ["BlockingInbox", "Inbox"]

BlockingInbox.__module__ = Inbox.__module__ = __name__
