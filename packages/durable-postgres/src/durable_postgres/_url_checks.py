"""Refuses a URL that libpq would refuse or misread, with the cause and without its password.

libpq's own errors repeat the URL. And if a password ends early, at an `@` or a `/`, libpq takes its
rest for a host, a port or a database, which it names in errors and the pool in its log.
"""

import re
from dataclasses import dataclass, field
from typing import Self
from urllib.parse import unquote

import psycopg
from psycopg.conninfo import conninfo_to_dict

from durable_core.errors import Misconfigured

_PARTS = re.compile(
    r"(?P<scheme>[^=]*?://)(?P<login>[^@/]*@)?(?P<hosts>[^/?]*)(?P<path>[^?]*)\??(?P<query>.*)",
    re.DOTALL,
)
_ADDRESS = re.compile(r"(?:\[[^\]]*\]|[^:@]*)(?::(?:[\d\s]|%2[Cc0])*)?")
ENCODE = (
    "percent-encode the password: write %40 for @, %2F for /, %3F for ?, %23 for #, %26 for &, "
    "%3D for =, %25 for % and %20 for a space"
)
_FORM = "write postgresql://user:password@host:5432/name?parameter=value&parameter=value"
_OF_THE_STORE = ("schema", "queue", "lease", "create", "connections", "retention")


@dataclass(frozen=True, slots=True)
class Parts:
    """A URL, split as libpq does it. The login includes its `@`, and the path its `/`."""

    scheme: str
    login: str = field(repr=False)
    hosts: str = field(repr=False)
    path: str = field(repr=False)
    query: str = field(repr=False)

    @classmethod
    def of(cls, url: str) -> Self | None:
        """Returns the parts, or `None` for libpq's other form, `host=… dbname=…`."""
        found = _PARTS.fullmatch(url)
        return cls(**found.groupdict("")) if found else None

    @property
    def parameters(self) -> list[str]:
        """Each `name=value` of the query."""
        return self.query.split("&") if self.query else []

    @property
    def may_end_early(self) -> bool:
        """Whether the password could also reach up to a later `@`."""
        before, at, _ = f"{self.path}?{self.query}".rpartition("@")
        return bool(at) and ":" in self.login + self.hosts + before

    def joined(self) -> str:
        """Returns the URL."""
        return f"{self.scheme}{self.login}{self.hosts}{self.path}{self.query and '?'}{self.query}"


def check_parts(parts: Parts) -> None:
    """Refuses a URL in which a part of the password would be taken for something else."""
    addresses = parts.hosts.split(",")
    if not all(map(_ADDRESS.fullmatch, addresses)):
        raise _refusal(f"a port is not a number, or the password ends too early: {ENCODE}")
    if parts.may_end_early and re.search(r"@[^@]*[:/][^@]*$", parts.path):
        raise _refusal(f"the password ends too early: {ENCODE}")
    values = [one.partition("=")[2] for one in parts.parameters if not _is_password(one)]
    elsewhere = " ".join([parts.hosts, parts.path, *values])
    if "password=" in elsewhere.lower() or re.search(r"[?&]\w*password=", parts.login):
        raise _refusal(f"password= is not a parameter of its own: {_FORM}, and {ENCODE}")


def check_no_repeats(url: str) -> None:
    """Refuses a parameter with two values, of which libpq would ignore the first."""
    values: dict[str, str] = {}
    for parameter in url.partition("?")[2].split("&"):
        name, _, value = parameter.partition("=")
        if values.setdefault(name, unquote(value)) != unquote(value):
            is_known = name in ("layout", "single_node", "ssl") or _is_readable(f"{name}=x")
            which = name if is_known and name.isidentifier() else "a parameter"
            raise Misconfigured(
                f"the database URL has two values for {which}, and only the last would count: keep "
                "that one, or list several hosts as in postgresql://one,two/shop"
            )


def check_is_readable(url: str) -> None:
    """Refuses a URL, or a text of the form `host=… dbname=…`, that libpq cannot parse."""
    if not _is_readable(url):
        parts = Parts.of(url)
        raise _refusal(_find_cause(parts) if parts else _FORM)


def _is_readable(url: str) -> bool:
    """Returns whether libpq can parse a URL.

    It drops libpq's error, which would keep the password even as a suppressed context.
    """
    try:
        conninfo_to_dict(url)
    except psycopg.ProgrammingError, UnicodeError:
        return False
    return "\0" not in url  # libpq would stop reading at a NUL


def _find_cause(parts: Parts) -> str:
    """Returns why libpq refuses a URL, which it finds by parsing one part at a time."""
    if not _is_readable(f"postgresql://{parts.login}"):
        return f"the user or the password has a space or a stray %: {ENCODE}"
    if parts.may_end_early:
        return f"the password may end too early: {ENCODE}"
    follows_password = False
    for parameter in parts.parameters:
        follows_password |= _is_password(parameter)
        if not _is_readable(f"postgresql:///?{parameter}"):
            if follows_password:
                return f"libpq refuses password=, or a parameter after it: {ENCODE}"
            return _explain_parameter(parameter)
    return f"{_FORM}, with %20 for a space and %25 for %"


def _explain_parameter(parameter: str) -> str:
    name, equals, _ = parameter.partition("=")
    if not equals or not re.fullmatch(r"[\w.-]{1,60}", name):
        return f"a parameter is not name=value: {_FORM}"
    if name in _OF_THE_STORE:
        return (
            f"{name} is an option of the store: pass it separately, as {name}= or --option {name}="
        )
    if _is_readable(f"postgresql:///?{name}=x"):
        return f"percent-encode the value of {name}: write %20 for a space, %3D for = and %25 for %"
    return f"libpq has no parameter {name}, which may be meant for another client: remove it"


def _is_password(parameter: str) -> bool:
    return unquote(parameter.partition("=")[0]).lower().endswith("password")


def _refusal(cause: str) -> Misconfigured:
    return Misconfigured(f"the database URL cannot be parsed: {cause}")
