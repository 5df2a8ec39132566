"""Decides whether a store's optional lists can be trusted to agree with its `workflows`."""

from durable_core.contract import NameCatalog, offers


def name_catalog(store: object) -> NameCatalog | None:
    """Returns the store as a `NameCatalog`, or `None` if it cannot count and list by name."""
    if has_changed_its_list(store, "workflows_by_name"):
        return None
    return store if offers(store, NameCatalog) else None


def has_changed_its_list(store: object, other_list: str) -> bool:
    """Returns whether a wrapper or a subclass has its own `workflows`, but not the other list."""
    for kind in store.__class__.__mro__:  # `type(store)` would give the wrapper `Revealing`
        if other_list in vars(kind):
            return False
        if "workflows" in vars(kind):
            break
    return True
