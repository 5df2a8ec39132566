"""Reads a URL for redis-py, which skips what it does not understand.

No message repeats a part of the URL that could belong to a password. An error is raised outside the
`except` for that of a library, because even a suppressed context would keep its text.
"""

import re
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from urllib.parse import SplitResult, unquote, unquote_plus, urlsplit

from durable_core.errors import Misconfigured
from durable_core.keys import check_url

ENCODE = (
    "percent-encode the password: write %40 for @, %2F for /, %3F for ?, %23 for #, %26 for &, "
    "%5B for [, %5D for ] and %25 for %"
)
_FALSE = ("false", "f", "no", "n", "off", "0")
_TRUE = ("true", "t", "yes", "y", "on", "1")
_MAY_BE_EMPTY = ("username", "password", "sentinel_username", "sentinel_password", "ssl_password")
# For these switches, redis-py reads `off` as true.
_PARSED_SWITCHES = ("socket_keepalive", "retry_on_timeout", "ssl_check_hostname")
# For these switches, which are off by default, redis-py reads any text as true.
_UNPARSED_SWITCHES = ("decode_responses", "read_from_replicas", "ssl", "ssl_validate_ocsp")
_CERTIFICATES = {"cert_required": "required", "cert_optional": "optional", "cert_none": "none"}
_ADDRESS_AFTER_AT = re.compile(r"@[\w.:,\[\]-]*(?::\d+(?:[/?,]|$)|/\d+(?:[?&]|$))")


@dataclass(frozen=True, slots=True, repr=False)
class Url:
    """A URL in parts, each still percent-encoded. The login includes its `@`."""

    scheme: str
    login: str
    hosts: Sequence[str]
    path: str
    parameters: Sequence[str]

    def for_one_node(self) -> str:
        """Returns the URL of the first host, as redis-py takes it."""
        host = self.hosts[0] if self.hosts else ""
        query = "&".join(self.parameters)
        return (
            f"{self.scheme.partition('+')[0]}://{self.login}{host}{self.path}{query and '?'}{query}"
        )

    def addresses(self, default_port: int) -> list[tuple[str, int]]:
        """Returns the name and the port of each host."""
        split = (urlsplit(f"//{host}") for host in self.hosts)
        return [(one.hostname or "", one.port or default_port) for one in split]

    def name_to_show(self, index: int) -> str | None:
        """Returns the name of a parameter, unless that may be the rest of a password."""
        name = name_of(self.parameters[index])
        follows_password = any(map(_is_password, self.parameters[:index]))
        precedes_at = any("@" in one for one in self.parameters[index:])
        is_plain = re.fullmatch(r"[\w.-]{1,60}", name)
        return name if is_plain and not follows_password and not precedes_at else None


def read_url(text: str) -> Url:
    """Splits a normalized URL, and refuses any part that would have no effect.

    Raises: `Misconfigured`.
    """
    check_url(text)
    parts = _split(text)
    if parts is None:
        raise Misconfigured(
            f"the URL cannot be read: {ENCODE}, and likewise any character that is not ASCII"
        )
    login, at, hosts = parts.netloc.rpartition("@")
    url = Url(
        parts.scheme,
        login + at,
        [host.strip() for host in hosts.split(",") if host.strip()],
        parts.path,
        [one for one in parts.query.split("&") if one],
    )
    _check_password_is_whole(url, parts.fragment)
    _check_hosts(url)
    if parts.fragment:
        raise Misconfigured(
            "all after the # in the Redis URL would be ignored: remove it, or write %23 for # in a "
            "password"
        )
    values = _read_parameters(url)
    _check_switches(values)
    _check_login(url, values)
    _check_address(url, values)
    _check_tls(url, values)
    if url.scheme != "unix":
        _check_database(url, values.get("db"))
    # With this scheme `ssl=true` is redundant, so it is dropped.
    has_tls = url.scheme.startswith("rediss")
    needed = (one for one in url.parameters if not (has_tls and name_of(one) == "ssl"))
    translated = map(_translate, needed)
    return replace(url, parameters=[one for one in translated if one])


def name_of(parameter: str) -> str:
    """Returns the name in `name=value`."""
    return unquote_plus(parameter.partition("=")[0])


def _split(text: str) -> SplitResult | None:
    """Splits a URL, or returns `None` if it is invalid.

    `urlsplit` gets one host at a time, because its handling of brackets in a list of hosts differs
    between Python versions.
    """
    scheme, _, rest = text.partition("://")
    netloc = re.split(r"[/?#]", rest, maxsplit=1)[0]
    login, at, hosts = netloc.rpartition("@")
    with suppress(ValueError):
        parts = urlsplit(f"{scheme}://host{rest.removeprefix(netloc)}")._replace(netloc=netloc)
        (netloc + parts.query).encode()  # raises for a byte that is not UTF-8
        for host in hosts.split(","):
            urlsplit(f"//{host.strip()}")
            urlsplit(f"//{login}{at}{host.strip()}")
        return parts
    return None


def _check_password_is_whole(url: Url, fragment: str) -> None:
    """Refuses a URL in which a part of the password would be taken for something else."""
    query = "&".join(url.parameters)
    before_last_at = f"{url.login}{','.join(url.hosts)}{url.path}?{query}#{fragment}".rpartition(
        "@"
    )[0]
    is_skipped = any("@" in one.partition("=")[0] for one in url.parameters) or "@" in fragment
    has_later_address = _has_address(url) or _ADDRESS_AFTER_AT.search(query)
    if ":" in before_last_at and (is_skipped or has_later_address or _has_two_passwords(url)):
        raise Misconfigured(f"the password in the URL ends too early: {ENCODE}")
    values = [one.partition("=")[2] for one in url.parameters if not _is_password(one)]
    if "password=" in " ".join([*url.hosts, url.path, *values]).lower():
        raise Misconfigured(
            "password= in the URL is not a parameter of its own: write ? before the first "
            "parameter, and & before each other"
        )


def _has_two_passwords(url: Url) -> bool:
    """Returns whether `password=` has an `@`, and follows what looks like another password."""
    has_at = any("@" in one for one in url.parameters if name_of(one) == "password")
    return has_at and (":" in url.login or any(host.startswith(":") for host in url.hosts))


def _has_address(url: Url) -> bool:
    """Returns whether the path has an `@` followed by what looks like the real address."""
    if url.scheme == "unix":  # a socket's path may contain an `@`
        return "@/" in url.path
    if url.scheme.endswith("+sentinel"):  # a primary's name may contain an `@`
        return re.search(r"@[^@/]*(?::|/(?!\d*/?$))", url.path) is not None
    return "@" in url.path


def _check_hosts(url: Url) -> None:
    if len(url.hosts) > 1 and "+" not in url.scheme:
        raise Misconfigured(
            f"{url.scheme}:// takes one host: for several, write redis+sentinel:// or "
            f"redis+cluster://. If the comma is in the password, {ENCODE}"
        )
    if not all(map(_has_valid_port, url.hosts)):
        raise _BadPort(
            f"a port in the URL is not a valid number, or the password ends too early: {ENCODE}"
        )


class _BadPort(Misconfigured, ValueError):
    """An invalid port. It is also a `ValueError`, as redis-py would raise."""


def _has_valid_port(host: str) -> bool:
    found = re.fullmatch(r"(?:\[[^\]]*\]|[^:\[\]]*)(?::(\d{0,5}))?", host, re.ASCII)
    return found is not None and int(found[1] or 0) <= 65_535


def _read_parameters(url: Url) -> dict[str, str]:
    """Returns the values by name. Refuses those that redis-py would skip."""
    values: dict[str, str] = {}
    for index, parameter in enumerate(url.parameters):
        name = name_of(parameter)
        value = unquote_plus(parameter.partition("=")[2])
        shown = url.name_to_show(index)
        which = f"the parameter {shown}" if shown else "a parameter"
        otherwise = "" if shown else f". If it is part of a password, {ENCODE}"
        if not value and name not in _MAY_BE_EMPTY:
            raise Misconfigured(
                f"{which} in the Redis URL has no value: check for a variable that is not set, or "
                f"remove the parameter, which keeps your workflows where they are{otherwise}"
            )
        if value and values.setdefault(name, value) != value:
            raise Misconfigured(
                f"the Redis URL has two values for {which}, and only the first would count: keep "
                f"that one, which keeps your workflows where they are{otherwise}"
            )
    return values


def _check_switches(values: Mapping[str, str]) -> None:
    for name in (*_PARSED_SWITCHES, *_UNPARSED_SWITCHES):
        if values.get(name, "false").lower() not in (*_TRUE, *_FALSE):
            raise Misconfigured(f"{name} in the Redis URL must be true or false")


def _check_login(url: Url, values: Mapping[str, str]) -> None:
    username, _, password = url.login.removesuffix("@").partition(":")
    for name, in_login in ("username", unquote(username)), ("password", unquote(password)):
        if in_login and values.get(name, in_login) != in_login:
            raise Misconfigured(
                f"the Redis URL has one {name} before its @, and another as a parameter, which "
                "would be ignored: remove the parameter"
            )


def _check_address(url: Url, values: Mapping[str, str]) -> None:
    if url.scheme == "unix":
        if url.hosts not in ([], ["localhost"]):
            raise Misconfigured(
                "the host in a unix:// URL would be ignored: remove it, as in "
                "unix:///path/to/redis.sock"
            )
        return
    for host in url.hosts:
        if host.startswith(":") or host.endswith(":"):
            raise Misconfigured(
                "an address in the Redis URL has nothing before or after its colon: check for a "
                "variable that is not set, or write the default, as in localhost:6379"
            )
    has_port = any(re.search(r":\d+$", host) for host in url.hosts)
    for name, is_in_address in ("host", bool(url.hosts)), ("port", has_port):
        if is_in_address and name in values:
            raise Misconfigured(
                f"the Redis URL has a {name} in its address, so {name}= would be ignored: remove "
                "that parameter, which keeps your workflows where they are"
            )


def _check_tls(url: Url, values: Mapping[str, str]) -> None:
    if url.scheme.startswith("rediss"):
        if values.get("ssl", "true").lower() in _FALSE:
            raise Misconfigured(
                f"{url.scheme}:// always uses TLS: remove ssl=, or begin with redis"
            )
        return
    has_switch = values.get("ssl", "false").lower() in _TRUE
    has_options = any(name.startswith("ssl_") for name in values)
    if url.scheme == "redis+sentinel":
        is_for_sentinels = values.get("sentinel_ssl", "false").lower() not in _FALSE
        is_ignored = has_switch or (has_options and not is_for_sentinels)
    # A cluster's client obeys `ssl=true`. For a single node, redis-py itself refuses the ssl
    # parameters.
    else:
        is_ignored = url.scheme == "redis+cluster" and has_options and not has_switch
    if is_ignored:
        raise Misconfigured(
            f"{url.scheme}:// would ignore the URL's ssl parameters, and connect without TLS: "
            "begin the URL with rediss, or remove them"
        )


def _check_database(url: Url, in_query: str | None) -> None:
    in_path = unquote(url.path).strip("/")
    # The form of a Sentinel URL's path is checked in `_open`.
    is_sentinel = url.scheme.endswith("+sentinel")
    if is_sentinel:
        in_path = in_path.partition("/")[2]
    if not in_path or in_path == in_query:
        return
    if in_query is not None:
        raise Misconfigured(
            "the Redis URL has a database in its path and another in db=, and only db= would "
            "count: keep that one, which keeps your workflows where they are"
        )
    if not in_path.isdecimal() and not is_sentinel:
        used = 0
        with suppress(ValueError):
            used = int(in_path.replace("/", ""))  # the database that redis-py would choose
        raise Misconfigured(
            "the path of the Redis URL is not the number of a database: check for a variable that "
            f"was not expanded. If this URL has been in use, its workflows are in database {used}: "
            f"write /{used} to keep them"
        )


def _translate(parameter: str) -> str | None:
    """Returns a parameter as redis-py understands it, or `None` if it asks for the default."""
    name = name_of(parameter)
    value = unquote_plus(parameter.partition("=")[2]).lower().removeprefix("ssl.")
    # Celery's spelling, such as CERT_REQUIRED
    if name == "ssl_cert_reqs" and value in _CERTIFICATES:
        return f"{name}={_CERTIFICATES[value]}"
    if name in _PARSED_SWITCHES and value in _FALSE:
        return f"{name}=false"
    return None if name in _UNPARSED_SWITCHES and value in _FALSE else parameter


def _is_password(parameter: str) -> bool:
    return name_of(parameter).lower().endswith("password")
