"""Starts a temporary PostgreSQL server."""

import os
import shutil
import signal
import subprocess
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

START_SECONDS_MAX = 60


@contextmanager
def start(port: int | None = None) -> Iterator[str]:
    """Yields the directory of its Unix socket. Only with a `port` does it also listen on 127.0.0.1.

    The user `postgres` needs no password.
    """
    initdb = shutil.which("initdb") or max(Path("/usr/lib/postgresql").glob("*/bin/initdb"), default=None)
    if not initdb:
        raise RuntimeError("initdb is missing: install PostgreSQL, or run .ci/run install")
    programs = Path(initdb).resolve().parent

    # PostgreSQL refuses to run as root, and another user may not be able to enter TMPDIR.
    user = "nobody" if os.geteuid() == 0 else None
    with tempfile.TemporaryDirectory(dir="/tmp") as directory:
        if user:
            shutil.chown(directory, user)
        options = ["--pgdata=data", "--username=postgres", "--auth=trust", "--encoding=UTF8", "--locale=C", "--no-sync"]
        subprocess.run([initdb, *options], cwd=directory, user=user, check=True, stdout=subprocess.DEVNULL)

        on_port = ["-p", str(port)] if port else []
        host = "127.0.0.1" if port else ""
        command = [str(programs / "postgres"), "-D", "data", "-k", directory, "-h", host, "-F", *on_port]
        with subprocess.Popen(command, cwd=directory, user=user) as server:
            try:
                deadline = time.monotonic() + START_SECONDS_MAX
                while subprocess.call([programs / "pg_isready", "-q", "-h", directory, "-U", "postgres", *on_port]):
                    if server.poll() is not None or time.monotonic() > deadline:
                        raise RuntimeError("PostgreSQL did not start")
                    time.sleep(0.05)
                yield directory
            finally:
                server.send_signal(signal.SIGQUIT)
