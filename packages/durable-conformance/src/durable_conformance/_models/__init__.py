"""Checks of a store against the reference: state machines, races and linearizability."""
