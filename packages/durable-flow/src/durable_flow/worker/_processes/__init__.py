"""`durable worker --processes N`: a supervisor, and the worker processes that it keeps running.

`supervisor` decides when to start and stop them, `process` is its handle on one, and `child` is the
other end. Each process is a new interpreter that runs `command`, in a session of its own that
`guard` kills when the supervisor is gone.
"""
