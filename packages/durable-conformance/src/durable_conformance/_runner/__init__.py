"""Finds the cases, runs them against a harness, and reports the results."""
