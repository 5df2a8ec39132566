"""Words what `durable_flow._recovery` has found, and orders the offers, for the CLI and the pages.

The pages show these sentences too, so a flag of the CLI stands only in a whole command.

| Module | Says |
| --- | --- |
| `cautions` | what to know before a retry |
| `notes` | what else to know, and why a retry cannot help |
| `forcing` | what a forced retry repeats |
| `held` | why a workflow is held, and its ways on |
| `result_types` | what value a step or a child has to return |
| `offers` | what an action and the advice consist of |
| `retries`, `endings`, `new_runs`, `failed_children` | the actions of each kind |
| `entities`, `asks`, `turns` | the actions for a request, a `run.ask`, and a run of a schedule |
| `advice` | all of that for one workflow, and which action is advised |
| `surveys` | which of many workflows are safe to retry |
| `supplying` | why a result is refused, and whether its workflow then resumes |
| `consequences` | what is easily missed about a cancellation, a deletion or a fork |
| `circles`, `stuck_parents` | why workflows that wait for each other, or a parent, do not end |
| `parted_children`, `reuniting` | which children a lost write has parted, and what `wake` does |
"""
