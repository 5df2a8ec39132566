"""The stories, by subject. Importing a module declares its stories."""

from conformance.scenarios.stories.library import (  # noqa: F401
    deploys,
    failed_families,
    families,
    groups,
    jobs,
    limits,
    messages,
    repairs,
    revivals,
    sagas,
    schedules,
    waiters,
)
from conformance.scenarios.stories.story import STORIES

__all__ = ["STORIES"]
