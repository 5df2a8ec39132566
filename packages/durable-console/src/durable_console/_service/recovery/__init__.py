"""Decides what a person can do about a failed workflow. The CLI and the pages only render that.

| Module | Says |
| --- | --- |
| `members` | what one history shows: what a retry runs, and what has followed a failure |
| `families` | how parents and children are read, each once |
| `futility` | why a retry would only replay a failure |
| `cut_off` | which steps may have had an effect without a record |
| `pivots` | on which side of a saga's point of no return a workflow stands |
| `cautions` | what to know before a retry |
| `notes` | what else to know, which does not prevent a plain retry |
| `forcing` | what `retry --force` repeats, and how it overrides a refusal |
| `held` | why a workflow is held, and its ways on |
| `cancelled_waits` | which waits for a signal a cancellation ends |
| `result_types` | what value a step or a child has to return |
| `offers` | what an action and the advice consist of |
| `retries`, `endings`, `new_runs`, `failed_children` | the actions of each kind |
| `entities` | how a request is skipped, and what the commands do to an entity |
| `advice` | all of that for one workflow, and which action is advised |
| `surveys` | which of many workflows are safe to retry |
| `supplying` | whether a call takes a result, and whether its workflow then resumes |
| `consequences` | what is easily missed about a cancellation, a deletion or a fork |
| `hold_ups`, `stuck_parents` | why a cancelled or a retried workflow, or a parent, does not end |
| `parted_children`, `reuniting` | which children a lost write has parted, and what `wake` does |
"""
