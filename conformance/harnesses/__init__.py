"""The harnesses that open our stores for the conformance suite."""
