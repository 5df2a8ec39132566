"""The repository's own stores, held to the suite as anybody's would be."""

from conformance.compatibility.former_layout import follow_the_installed_core

follow_the_installed_core()
