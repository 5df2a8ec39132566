"""What is built on top of the engine.

Import it by module: `schedule`, `limit`, `graph` and `fork`.
"""
