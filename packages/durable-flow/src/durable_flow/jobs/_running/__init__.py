"""How a job runs: as a workflow of one step, which may snooze. Begin at `workflow`."""
