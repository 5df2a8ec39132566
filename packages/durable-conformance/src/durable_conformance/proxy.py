"""A TCP proxy that cuts or delays connections, and loses requests or replies, on demand."""

# A package comes before its modules, or two threads that import them can deadlock.
from durable_conformance import servers as servers
from durable_conformance.servers._proxy import Fault, Proxy

__all__ = ["Fault", "Proxy"]
