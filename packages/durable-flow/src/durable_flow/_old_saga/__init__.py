"""Sagas on the engine of `durable_core._engine`. `durable_flow._saga` describes the modules.

`outlook` sees a `finish` that a failed block has not reached. Core's `SagaPass` is all that these
modules know of a pass.
"""
