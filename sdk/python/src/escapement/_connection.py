"""Where a client sends requests, and with which credentials."""

import functools
import os
import ssl
from collections.abc import Sequence
from pathlib import Path
from typing import TypedDict
from urllib.parse import urlsplit

from ._release import ReleaseCheck

DEVELOPMENT_TOKEN_FILE = "data/admin.token"


class ConnectionOptions(TypedDict, total=False):
    address: str | Sequence[str]
    token: str
    token_file: str | os.PathLike[str]
    ca_file: str | os.PathLike[str]
    timeout: float
    retry_for: float


class Connection:
    """Connection options with their defaults, and the node that is in use."""

    def __init__(self, options: ConnectionOptions) -> None:
        if unknown := options.keys() - ConnectionOptions.__optional_keys__:
            raise TypeError(f"unknown options: {', '.join(sorted(unknown))}")
        given = options.get("address", os.environ.get("ESCAPEMENT_ADDRESS") or "http://127.0.0.1:7070")
        self.addresses = [one.strip().rstrip("/") for one in (given.split(",") if isinstance(given, str) else given)]
        urls = [urlsplit(address) for address in self.addresses]
        if not urls or not all(url.scheme in ("http", "https") and url.hostname for url in urls):
            raise ValueError(f"address must be one or more http or https URLs, not {given!r}")
        if "token" in options and "token_file" in options:
            raise ValueError("give either token or token_file")
        self.is_local = all(url.hostname in ("127.0.0.1", "::1", "localhost") for url in urls)
        self.address = self.addresses[0]
        self.releases = ReleaseCheck()
        self.timeout = options.get("timeout", 10.0)
        self.retry_for = options.get("retry_for", 30.0)
        self.options = options.copy()
        self.options["address"] = self.addresses
        if "token_file" in options:
            self.options["token_file"] = os.path.abspath(options["token_file"])
        elif token := options.get("token", os.environ.get("ESCAPEMENT_TOKEN")):
            self.options["token"] = token
        elif "token" not in options and self.is_local and os.path.exists(DEVELOPMENT_TOKEN_FILE):
            self.options["token_file"] = os.path.abspath(DEVELOPMENT_TOKEN_FILE)
        if ca_file := options.get("ca_file", os.environ.get("ESCAPEMENT_CA_FILE")):
            self.options["ca_file"] = os.path.abspath(ca_file)

    def token(self) -> str:
        # The file is read every time, so that a rotated token needs no restart.
        path = self.options.get("token_file")
        return (Path(path).read_text() if path else self.options.get("token", "")).strip()

    def fail_over(self, failed: str) -> None:
        # Concurrent requests that failed on the same node must advance only once.
        if self.address == failed:
            nodes = list(dict.fromkeys(self.addresses))
            self.address = nodes[(nodes.index(failed) + 1) % len(nodes)]

    @functools.cached_property
    def tls(self) -> ssl.SSLContext:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        # Loading the system's certificates takes tens of milliseconds.
        if any(urlsplit(address).scheme == "https" for address in self.addresses):
            context.load_default_certs()
        if "ca_file" in self.options:
            context.load_verify_locations(self.options["ca_file"])
        return context
