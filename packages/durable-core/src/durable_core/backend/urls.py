"""The one parser for store URLs, as typed and pasted by people."""

import os
from collections.abc import Mapping, Sequence
from typing import Protocol, cast

from durable_core._exceptions import Misconfigured
from durable_core.backend._schemes import ENTRY_POINTS, STORES

_POSTGRES_DRIVERS = ("psycopg", "psycopg_async", "psycopg2", "asyncpg", "pg8000")
_ALIASES = {
    **{f"postgresql+{driver}": "postgresql" for driver in _POSTGRES_DRIVERS},
    **{f"postgres+{driver}": "postgres" for driver in _POSTGRES_DRIVERS},
    "sqlite+aiosqlite": "sqlite",
    "sqlite+pysqlite": "sqlite",
    "redis+unix": "unix",
    "postgis": "postgresql",
    **{scheme.replace("redis", "valkey"): scheme for scheme in STORES if "redis" in scheme},
}
_SQLITE = "sqlite:///"
_DATABASE_SUFFIXES = (".db", ".db3", ".sqlite", ".sqlite3")
_EXAMPLES = "sqlite:///shop.db, postgresql://… or redis://…"


class _PydanticUrl(Protocol):
    def unicode_string(self) -> str: ...


class _AlchemyUrl(Protocol):
    @property
    def drivername(self) -> str: ...
    @property
    def username(self) -> str | None: ...
    @property
    def password(self) -> object: ...
    @property
    def host(self) -> str | None: ...
    @property
    def port(self) -> int | None: ...
    @property
    def database(self) -> str | None: ...
    @property
    def normalized_query(self) -> Mapping[str, Sequence[str]]: ...


StoreUrl = str | os.PathLike[str] | _PydanticUrl | _AlchemyUrl
"""A store's URL: text, a path, a URL of pydantic such as `PostgresDsn`, or SQLAlchemy's `URL`."""


def normalize(url: StoreUrl, /) -> str:
    """Returns the URL in the spelling that the store takes.

    The function removes surrounding whitespace and quotation marks, and SQLAlchemy's driver suffix.
    The function also writes the scheme in lower case, expands `~`, and turns a path into an
    `sqlite:///` URL. `postgis://` becomes `postgresql://`, and `valkey://` becomes `redis://`. The
    URL of a third-party store is only trimmed. No file is created.

    Args:
        url: A URL, also as an object of pydantic or SQLAlchemy, or the path of an SQLite file.

    Returns:
        A URL. Normalizing again changes nothing.

    Raises:
        Misconfigured: The text is neither a URL nor clearly a path, such as `localhost:5432/db`.
            The message does not repeat the text, which may hold a password.

    Example:
        ```python
        normalize(" postgresql+psycopg://db/shop ")  # "postgresql://db/shop"
        ```
    """
    if isinstance(url, os.PathLike):
        return _url_of_file(_expand_home(os.fspath(url)))
    url = _text_of(url)
    text = _trim(url)
    typed_scheme, separator, rest = text.partition("://")
    if not separator:
        _check_is_path(text)
        return _url_of_file(_expand_home(text))
    scheme = typed_scheme.lower()
    if not scheme or not scheme.translate(str.maketrans("", "", "+-._")).isalnum():
        raise Misconfigured(f"a store's URL begins with its scheme, as in {_EXAMPLES}")
    if scheme in _ALIASES and not _is_registered(scheme):
        scheme = _ALIASES[scheme]
    if scheme not in STORES:
        return text
    if scheme == "sqlite":
        return _normalize_sqlite(f"sqlite://{rest}", untrimmed=url)
    return f"{scheme}://{rest}"


def _text_of(url: object) -> str:
    """Returns a URL as text. Libraries are recognized by their attributes, and not imported."""
    if isinstance(url, str):
        return str.__str__(url)
    if hasattr(type(url), "unicode_string"):
        return str(url)  # `str` of a pydantic URL has the host in ASCII, unlike `unicode_string`
    if hasattr(type(url), "normalized_query"):
        return _text_of_alchemy(cast("_AlchemyUrl", url))
    raise Misconfigured(
        f"a store's URL must be a str, such as {_EXAMPLES}, or a URL of pydantic or SQLAlchemy, "
        f"not {type(url).__name__}"
    )


def _text_of_alchemy(url: _AlchemyUrl) -> str:
    """Builds the text from the parts.

    SQLAlchemy's own hides the password, and writes spaces in ways that libpq does not read.
    """
    from urllib.parse import quote, urlencode

    login = quote(url.username or "", safe="")
    if url.password is not None:
        login += f":{quote(str(url.password), safe='')}"
    host = url.host or ""
    address = f"[{host}]" if ":" in host else quote(host, safe=",")
    if url.port is not None:
        address += f":{url.port}"
    if login:
        address = f"{login}@{address}"
    path = quote(url.database or "", safe="/:\\")
    query = urlencode(url.normalized_query, doseq=True, quote_via=quote)
    return f"{url.drivername}://{address}/{path}{query and '?'}{query}"


def _trim(text: str) -> str:
    # A file that was written on Windows may begin with a byte order mark.
    text = text.strip().removeprefix("\ufeff")
    is_quoted = len(text) > 1 and text[0] == text[-1] and text[0] in "'\""
    return text[1:-1].strip() if is_quoted else text


def _is_registered(scheme: str) -> bool:
    from importlib.metadata import entry_points  # slow to import, and seldom needed

    return bool(entry_points(group=ENTRY_POINTS, name=scheme))


def _normalize_sqlite(url: str, untrimmed: str) -> str:
    from urllib.parse import unquote

    if not url.startswith(_SQLITE) or "?" in url or "#" in url:
        return url  # the SQLite store reports what is wrong with such a URL
    path = unquote(url.removeprefix(_SQLITE))
    trailing_spaces = untrimmed[len(untrimmed.rstrip(" ")) :]
    if trailing_spaces and not os.path.exists(path) and os.path.isfile(path + trailing_spaces):
        # The existing file's name ends with the spaces, so trimming them would open an empty store.
        return _url_of_file(path + trailing_spaces)
    expanded = _expand_home(path)
    return url if expanded == path else _url_of_file(expanded)


def _expand_home(path: str) -> str:
    """Expands `~`, unless a file has that very name."""
    if path.startswith("~") and not os.path.exists(path):
        return os.path.expanduser(path)
    return path


def _check_is_path(text: str) -> None:
    """Refuses text that could as well be a server's address, a socket or a mistyped URL."""
    _, path = os.path.splitdrive(_expand_home(text))
    if os.path.isfile(_expand_home(text)):
        return
    has_address_syntax = any(mark in path for mark in ":@=$\n")
    is_explicit = path.startswith(("/", "\\", "./", "../")) and not path.endswith(("/", ".sock"))
    looks_like_file = is_explicit or path.lower().endswith(_DATABASE_SUFFIXES)
    if has_address_syntax or not looks_like_file or os.path.exists(path):
        raise Misconfigured(
            "the store's address has no scheme with '://', and is not clearly the path of an "
            f"SQLite file: write a URL, such as {_EXAMPLES}"
        )


def _url_of_file(path: str) -> str:
    from urllib.parse import quote

    return _SQLITE + quote(path, safe="/:\\")
