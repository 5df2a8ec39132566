"""Names the frameworks of `durable-ai` 0.4 and earlier, which does not call `register_framework`.

Those releases admit every core below 1.0. Test: `test_an_adapter_of_0_4_stops_its_tools`.
"""

import sys

_PACKAGES = {
    "durable_ai.langgraph": ("durable_ai.", "langgraph.", "langchain_core."),
    "durable_ai.openai_agents": ("durable_ai.", "agents."),
    "durable_ai.pydantic_ai": ("durable_ai.", "pydantic_ai.", "pydantic_graph."),
}


def is_of_adapted_framework(module: str) -> bool:
    """Returns whether a module belongs to a framework whose adapter has been imported.

    Without the adapter, a package named `agents` may be the application's own.
    """
    return any(
        adapter in sys.modules and f"{module}.".startswith(packages)
        for adapter, packages in _PACKAGES.items()
    )
