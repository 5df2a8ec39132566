"""Checks of the repository itself: its wheels, clauses and benchmarks."""
