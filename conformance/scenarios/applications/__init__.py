"""Short workflows as applications have them, each with its business rule.

The random programs check that runs agree. These check that a run is right, whatever happens to it.

| Module | Contents |
| --- | --- |
| `sagas`, `resources`, `approvals`, `fan_outs` | the workflows and their rules |
| `families`, `fallbacks`, `agents` | more of them |
| `races`, `controls`, `reminders` | interactive ones, which react while their steps run |
| `supervisors`, `time_limits`, `shields` | more of those |
| `branches` | what the interactive ones share |
| `application` | how one is declared, and the story that its rule judges |
| `world` | the services that steps call, and the faults that can strike |
| `deployed` | the `run` of a version with an added step |
| `trial` | one run under a worker, in virtual time |
| `sweep` | a run for each fault, and for pairs of faults |
| `timed_sweep` | a run for each event in each step and backoff, with steps that take time |
| `comparison` | the same runs under a release |

`python -m conformance.scenarios.applications [name ...]` runs both sweeps, and prints what breaks.
"""
