"""What is built on top of the engine.

`workflow` declares a typed workflow. Import the rest by module: `blocking`, `schedule`, `debounce`,
`limit`, `graph`, `fork` and the others.
"""

from durable_flow.workflows import Workflow, workflow

__all__ = ["Workflow", "workflow"]
