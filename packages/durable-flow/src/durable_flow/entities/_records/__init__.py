"""What entities store, and the readers of that, which the console and other features use too.

Nothing here imports the rest of `entities`, so a reader loads neither the decorator nor an engine.
"""
