"""What the settings `CARRY` and `STEP_CONTEXT` name."""

from contextlib import contextmanager

from django.utils import translation

from durable_flow.context import current_step


def capture():
    return {"language": translation.get_language()}


@contextmanager
def around():
    with translation.override(current_step().context.get("language", "en")):
        yield
