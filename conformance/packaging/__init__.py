"""Checks of the built distributions, and the scripts of a release."""
