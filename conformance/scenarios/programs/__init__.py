"""Random workflows that use the features together, and several ways to run one that must agree.

    python -m conformance.scenarios.programs 300
    python -m conformance.scenarios.programs 100 --asks
    python -m conformance.scenarios.programs 40 --unchanged --store postgres

`generator` writes a `program`, which `interpreter` runs as a workflow: its leaves are in `calls`,
`asks`, `jobs` and `timers`, and its inner nodes in `groups`. A `trial` runs it once, with a `fleet`
of workers and usually in `virtual_time`. The `world` sees what the `steps` do, and knows what must
never happen. `holds` judges and mends a workflow that is held, and `replays` gives each state
to `replay`. `comparison` runs the trials of a program, and shrinks one that fails.
"""
