"""Calls the application's workflow functions and step functions. It knows no pass.

[RUN-BODY] A workflow function takes only the run, and returns an awaitable. A function that takes
    the input as a parameter, or is not async and makes the run's calls, is refused with an error
    advising a decorator. A worker refuses the function at startup if the signature shows the
    mistake.
"""
