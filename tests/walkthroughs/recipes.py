#!/usr/bin/env python3
"""Runs the README's job and every recipe of the manual, and checks their effects.

    recipes.py BINARY [TASK...]

A recipe is taken from the page as it is; only its `vars` are set, to servers that this script starts on loopback.
It needs sshd, ssh, nss_wrapper, curl, jq, openssl and sqlite3.
"""

import contextlib
import http.server
import json
import os
import re
import shutil
import socket
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from email.message import Message
from pathlib import Path

from check import ROOT, TIMEOUT_SECONDS, Terminal, commands, free_address, scratch_terminal

NOBODY = 65534


@dataclass
class Request:
    path: str
    headers: Message
    body: str


def wait_until(what: str, condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while not condition():
        assert time.monotonic() < deadline, f"timed out waiting for {what}"
        time.sleep(0.1)


def is_listening(address: str) -> bool:
    host, port = address.split(":")
    with socket.socket() as client:
        return client.connect_ex((host, int(port))) == 0


@contextlib.contextmanager
def web_server(*statuses: int) -> Iterator[tuple[str, list[Request]]]:
    """Yields its URL and its requests. It responds with these statuses and then with 200, and echoes the path."""
    requests: list[Request] = []
    remaining = iter(statuses)

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
            requests.append(Request(self.path, self.headers, body.decode()))
            self.send_response_only(next(remaining, 200))
            self.end_headers()
            self.wfile.write(self.path.encode())

        do_POST = do_GET

    with http.server.HTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, args=[0.05]).start()
        try:
            yield f"http://127.0.0.1:{server.server_port}", requests
        finally:
            server.shutdown()


@contextlib.contextmanager
def ssh_server(home: Path, settings: str = "", password_hash: str = "x") -> Iterator[str]:
    """Yields the address of an unprivileged sshd, whose user `deploy` exists only in nss_wrapper's files."""
    user = os.getuid() or NOBODY
    (home / "passwd").write_text(f"deploy:{password_hash}:{user}:{user}::{home}:/bin/sh\n")
    (home / "group").write_text(f"deploy:x:{user}:\n")
    address = free_address()
    # The first value of a setting counts.
    (home / "config").write_text(f"{settings}\n"
                                 f"ListenAddress {address}\nHostKey {home}/host\nAuthorizedKeysFile {home}/user.pub\n"
                                 "AuthenticationMethods publickey\nStrictModes no\nPidFile none\nLogLevel FATAL\n")

    # That user may be unable to enter the build directory. Newer versions of sshd have helper programs.
    sshd = Path(shutil.which("sshd") or sys.exit("sshd is not on the PATH"))
    command = [shutil.copy(sshd, home), "-De", "-f", home / "config"]
    for helper in sshd.parents[1].glob("lib/openssh/sshd-*"):
        if helper.name in ("sshd-session", "sshd-auth"):
            command.append(f"-o{helper.name.replace('-', '')}path={shutil.copy(helper, home)}")
    for path in [home, *home.rglob("*")]:
        os.chown(path, user, -1)

    environment = {"LD_PRELOAD": "libnss_wrapper.so",
                   "NSS_WRAPPER_PASSWD": f"{home}/passwd", "NSS_WRAPPER_GROUP": f"{home}/group"}
    with subprocess.Popen(command, env=environment, user=user, group=os.getgid() or NOBODY) as server:
        try:
            wait_until("sshd", lambda: server.poll() is not None or is_listening(address))
            assert server.poll() is None, "sshd did not start"
            yield address
        finally:
            server.terminate()


def apply(terminal: Terminal, name: str, **values: object) -> None:
    (terminal.directory / "vars.json").write_text(json.dumps(values, default=str))
    terminal.check(f"escapement apply -f {name}.yaml --var-file vars.json")


def readme(terminal: Terminal) -> None:
    page = (ROOT / "README.md").read_text().split("\n## ")[1]
    assert (ROOT / "examples/backup.yaml").read_text() in page, "the README differs from examples/backup.yaml"
    terminal.check("mkdir docs backups && echo text > docs/page")
    runs = 0
    for command, _ in commands(page):
        if command.startswith("cargo "):
            continue
        terminal.check("touch -d '20 days ago' backups/docs-old.tar.gz; touch -d '9 days ago' backups/docs-new.tar.gz")
        terminal.check(command)
        if command.startswith(("escapement try", "escapement task run")):
            terminal.check("tar -xOf backups/docs-2*.tar.gz && rm backups/docs-2*; ls backups", "text docs-new.tar.gz")
            runs += 1
    assert runs == 2


def over_ssh(terminal: Terminal) -> None:
    with tempfile.TemporaryDirectory(prefix="escapement-sshd-") as home:
        terminal.check(f"for key in host user; do ssh-keygen -q -t ed25519 -N '' -f {home}/$key; done")
        terminal.check(f"(cd {home} && mkdir cache && touch cache/new && touch -d '9 days ago' cache/old)")
        terminal.check(f"escapement secret put ssh-key -f {home}/user")
        with ssh_server(Path(home)) as address:
            terminal.check(f'echo "* $(cat {home}/user.pub)" | escapement secret put ssh-hosts')
            apply(terminal, "over-ssh", servers=[f"ssh://deploy@{address}"])
            terminal.check("escapement task run over-ssh --wait", "… the host key of … is unknown or has changed …")
            terminal.check(f"ls {home}/cache", "new old")

            terminal.check(f'echo "* $(cat {home}/host.pub)" | escapement secret put ssh-hosts')
            terminal.check("escapement task run over-ssh --follow", "… cache/old … succeeded")
            terminal.check(f"ls {home}/cache", "new")

            terminal.check(f"rm -r {home}/cache")
            terminal.check("escapement task run over-ssh --wait", "… failed: … exit code 1 …")


def inbox(terminal: Terminal) -> None:
    (terminal.directory / "import").write_text('#!/bin/sh\ngrep order "$1" >> imported\n')
    terminal.check("chmod +x import && mkdir inbox done upload && echo earlier > done/a.csv")
    # In the future, so that it still counts as being written on a slow machine.
    terminal.check("echo order 3 > inbox/partial.csv && touch -d '1 hour' inbox/partial.csv")
    apply(terminal, "inbox", host="node-1", folder=terminal.directory, every="2s")
    terminal.check("escapement run show inbox#1", "… status succeeded …")

    terminal.check("echo order 1 > upload/a.csv; echo order 2 > 'upload/b $(c).csv'; echo junk > upload/bad.csv")
    terminal.check("touch -d '5 minutes ago' upload/* && mv upload/* inbox")
    terminal.check("escapement execution list --task inbox --status failed", "… inbox#… bad.csv … inbox#… bad.csv …")
    terminal.check("sort imported; ls inbox; cat done/a.csv.~1~", "order 1 order 2 bad.csv partial.csv earlier")


def prices(terminal: Terminal) -> None:
    with web_server(404, 404) as (url, requests):
        apply(terminal, "prices", url=url, folder=terminal.directory, pause="1s")
        terminal.check("escapement task run prices --wait")
    assert len(requests) == 3, requests
    assert re.fullmatch(r"/\d{4}-\d\d-\d\d\.csv", (terminal.directory / "prices.csv").read_text())


def invoices(terminal: Terminal) -> None:
    terminal.check("echo letmein | escapement secret put billing")
    with web_server(503, 200, 403) as (url, requests):
        apply(terminal, "invoices", url=url)
        terminal.check("escapement task run invoices --wait")
        terminal.check("escapement task run invoices --wait", "… failed: … 403 …")
    first, retry, refused = (request.headers["Idempotency-Key"] for request in requests)
    assert first == retry != refused
    assert requests[0].headers["Authorization"] == "Bearer letmein"


def sales(terminal: Terminal) -> None:
    terminal.check("""sqlite3 shop.db "create table sales(day, item, cents); insert into sales values
        ('2026-02-01', 'tea', 20), ('2026-02-28', 'tea', 22), ('2026-03-01', 'tea', 1),
        (date('now', 'start of month', '-1 day'), 'jam', 7)" """)
    apply(terminal, "sales", database=terminal.directory / "shop.db")
    terminal.check("escapement task run sales --wait && escapement artifact download sales --to kept")
    terminal.check("escapement try sales.yaml --var-file vars.json --at 2026-03-01")
    terminal.check("cat kept/sales.csv sales.csv", "item,cents jam,7 item,cents tea,42")


def certificate(terminal: Terminal) -> None:
    def run_with_certificate(days: int, outcome: str) -> None:
        address = free_address()
        terminal.check(f"openssl req -x509 -newkey ed25519 -nodes -subj /CN=shop -days {days} -keyout key -out cert")
        terminal.check(f"openssl s_server -www -accept {address} -key key -cert cert &")
        wait_until("the TLS server", lambda: is_listening(address))
        apply(terminal, "certificate", server=address)
        terminal.check("escapement task run certificate --wait", f"… (certificate): {outcome} …")

    with web_server() as (url, requests):
        terminal.check(f"echo {url}/slack | escapement secret put slack-url")
        run_with_certificate(13, "failed")
        wait_until("the warning", lambda: any("notAfter=" in request.body for request in requests))
        run_with_certificate(15, "succeeded")
        wait_until("the recovery", lambda: "recovered" in requests[-1].body)


CHECKS = {"backup": readme, "over-ssh": over_ssh, "inbox": inbox, "prices": prices, "invoices": invoices,
          "sales": sales, "certificate": certificate}


def main() -> None:
    page = (ROOT / "docs/getting-started/recipes.md").read_text()
    with scratch_terminal(Path(sys.argv[1]).resolve()) as terminal:
        for recipe in re.findall(r"^```yaml\n(.*?)^```", page, re.M | re.S):
            name = re.findall(r"name: (\S+)", recipe)[0]
            assert name in CHECKS, f"the recipe `{name}` has no check"
            (terminal.directory / f"{name}.yaml").write_text(recipe)
        terminal.check("escapement check --strict *.yaml examples/backup.yaml")

        terminal.check("escapement dev > node.log 2>&1 &")
        for name in sys.argv[2:] or CHECKS:
            CHECKS[name](terminal)
            terminal.check(f"escapement task pause {name}")
            print(f"{name}: the job had its effect")
        terminal.check("kill $(jobs -p); wait")


if __name__ == "__main__":
    main()
