"""Steps: `Steps` replays or retries a step, and a `StepAttempt` runs a step function.

Both ask the step's `FlowPolicy` wherever a kind of step may differ from an ordinary one.
`StepTables` has the running steps, and an `EarlyAttempt` is the attempt of a job without a pass.
"""
