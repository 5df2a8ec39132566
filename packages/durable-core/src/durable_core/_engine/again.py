"""The stored pickle of a step's result may name this class under this path."""

from durable_core._again import Again as Again
