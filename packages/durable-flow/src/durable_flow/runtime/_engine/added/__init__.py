"""Keeps a step that a deploy has added from leading a replay away from the history.

A call is *added* if a deploy has introduced it, so that a replay makes it although the earlier
passes did not.

| module | job |
| --- | --- |
| `ahead` | finds the recorded calls that a replay has yet to reach |
| `begun` | finds the calls that are not new, although they have no result |
| `kept_positions` | no deploy has added the step, but a retry that has succeeded amid the replay |
| `left_handlers` | the added step follows from the fix of a bug whose handler has begun |
| `lost_sagas` | the added step would follow the calls of a saga that is undone |
| `missed` | the workflow is cancelled, so the added step may not begin |
| `required` | holds new work until the replay has reached the end of the history |
| `skipped` | a stored history says that the added step is skipped |
| `telling` | the added step is a `run.tell`, and later calls have published already |
"""
