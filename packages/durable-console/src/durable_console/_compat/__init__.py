"""The module paths of earlier releases.

This folder is on the path of the package, so `durable_console.words` is found here. The modules of
0.1 were divided, and re-export their names. The packages of 0.2 were renamed, and are forwarded.
"""

import sys
from importlib import import_module

FORMER_MODULES = (
    *("acts", "axis", "command", "guard", "look", "pages", "reviving", "seeing", "serve"),
    *("steering", "story", "tables", "words", "cli", "web"),
)

_SUBMODULES = {
    "cli": (
        "application bulk filters limits listing options queues read replay schedules serve tables "
        "without_catalog worker write"
    ),
    "web": "answer_form audit axis filters forms guard manage pages",
}
_JOINED = {"cli.worker": "cli.serve"}
# They imported `parse_duration` for their own use.
_WITH_PARSE_DURATION = ("cli.write", "web.manage")


def forward(importing: str, package: str) -> None:
    """Makes `cli` or `web`, and each submodule that it had, another name of the private module.

    `importing` is the module that calls this. The submodules are registered at once, or Python
    would find their files and run them again.
    """
    # A package comes before its modules, or two threads that import them can deadlock.
    current = import_module(f"durable_console._{package}")
    for name in _SUBMODULES[package].split():
        former = f"{package}.{name}"
        module = import_module(f"durable_console._{_JOINED.get(former, former)}")
        if former in _WITH_PARSE_DURATION:
            vars(module)["parse_duration"] = import_module("durable_flow.inputs").parse_duration
        sys.modules[f"durable_console.{former}"] = module
    # A thread that waits for this import already holds the module that is replaced.
    vars(sys.modules[importing])["__getattr__"] = current.__getattribute__
    sys.modules[f"durable_console.{package}"] = current
