"""The formats of the records, ids and names that flow itself stores.

`durable_core.history` has those of the engine. As there, no function calls a store. The console
reads through these modules too, so they do not load the engine.
"""
