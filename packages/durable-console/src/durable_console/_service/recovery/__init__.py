"""Decides what a person can do about a failed workflow. The CLI and the pages only render that.

| Module | Says |
| --- | --- |
| `members` | what one history shows: what a retry runs, and what has followed a failure |
| `families` | how parents and children are read, each once |
| `futility` | why a retry would only replay a failure |
| `cut_off` | which steps may have had an effect without a record |
| `cautions` | what to know before a retry |
| `advice` | all of that for one workflow, with the actions to offer |
| `surveys` | which of many workflows are safe to retry |
| `supplying` | whether a step takes a result, and whether its workflow then resumes |
| `consequences` | what is easily missed about a cancellation, a deletion or a fork |
| `hold_ups`, `stuck_parents` | why a cancelled or a retried workflow does not end |
"""
