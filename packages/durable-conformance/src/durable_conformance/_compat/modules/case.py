"""The former path of `_support.case` and `_runner.discovery`."""

from durable_conformance._runner.discovery import cases
from durable_conformance._support.case import Applies, Body, Case, shows

__all__ = ["Applies", "Body", "Case", "cases", "shows"]
