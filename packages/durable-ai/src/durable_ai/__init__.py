"""AI agents as durable workflows.

There is one module for each framework, and an extra that installs it. The private modules beside
them are what the frameworks share.
"""
