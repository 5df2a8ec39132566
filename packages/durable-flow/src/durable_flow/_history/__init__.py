"""The formats of the records, ids and names that flow itself stores.

`durable_flow.runtime.history` has those of the engine. No function calls a store, except in
`entity_keys`. The console reads through these modules too, so they do not load the engine.

The state of a schedule, the result of a job's step, the count of `start_next` and the counts of
logged texts are defined beside the code that keeps them.
"""
