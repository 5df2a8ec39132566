"""The former names of this package: where each one is, and what to use instead."""

FORMER = {
    module: {"Stores": ("durable_conformance._compat.stores:Stores", "durable_core.Durable")}
    for module in ("durable_conformance", "durable_conformance.harness")
}
