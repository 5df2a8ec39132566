"""A TCP proxy that cuts or delays connections, and loses requests or replies, on demand."""

from durable_conformance.servers._proxy import Fault, Proxy

__all__ = ["Fault", "Proxy"]
