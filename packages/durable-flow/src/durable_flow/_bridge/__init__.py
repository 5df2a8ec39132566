"""The bridge from blocking code to an async store.

A call runs either on the store's own thread (`store_thread`) or, in the application's transaction,
on the caller's connection (`connection`). `writes` has the calls that can take both ways. `targets`
reads their first arguments, and `waits` waits for a result or a stream. In a step, `contention`
makes these calls and the queries of an ORM wait for a busy database. `other_loop` lets async code
use the store's thread too. The bridge is a separate package because jobs need the bridge, and
`BlockingClient` needs jobs.
"""
