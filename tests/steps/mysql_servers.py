"""Starts temporary MariaDB and MySQL servers. Each has the database `shop`, and the user `root` without a password."""

import contextlib
import os
import subprocess
import tempfile
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pymysql

from steps.harness import ROOT, free_address, wait_until

# Debian's `mysqld` is MariaDB, so Oracle's is not found by the PATH.
MYSQLD = ROOT / os.environ.get("CARGO_TARGET_DIR", "target") / "tools/mysql/bin/mysqld"
SMALL_AND_FAST = ["--innodb-buffer-pool-size=32M", "--innodb-flush-method=nosync", "--innodb-doublewrite=0",
                  "--innodb-use-native-aio=0", "--performance-schema=off", "--skip-log-bin"]


@dataclass
class Server:
    port: int
    # It has `socket`, and Oracle's server keeps the `ca.pem` of its certificate in `data`.
    directory: Path

    @property
    def url(self) -> str:
        return f"mysql://root@127.0.0.1:{self.port}/shop"

    def connect(self, database: str | None = "shop") -> "pymysql.Connection[Any]":
        return pymysql.connect(unix_socket=str(self.directory / "socket"), user="root", database=database,
                               autocommit=True, ssl_disabled=True)

    def query(self, statement: str, database: str | None = "shop") -> list[tuple[Any, ...]]:
        """Runs a statement through an independent driver."""
        with self.connect(database) as connection, connection.cursor() as cursor:
            cursor.execute(statement)
            return list(cursor.fetchall())


@contextlib.contextmanager
def serve(install: list[str], start: list[str], options: list[str]) -> Iterator[Server]:
    with tempfile.TemporaryDirectory(prefix="escapement-mysql-") as directory:
        server = Server(int(free_address().split(":")[1]), Path(directory))
        options = [*options, *SMALL_AND_FAST, f"--datadir={directory}/data", f"--tmpdir={directory}"]
        options += ["--user=root"] if os.geteuid() == 0 else []
        installed = subprocess.run(install + options, capture_output=True, text=True)
        assert installed.returncode == 0, installed.stdout + installed.stderr

        log = server.directory / "log"
        options += ["--bind-address=127.0.0.1", f"--port={server.port}", f"--socket={directory}/socket"]
        with log.open("w") as output, subprocess.Popen(start + options, stdout=output, stderr=output) as process:
            def has_database() -> bool:
                assert process.poll() is None, log.read_text()
                with contextlib.suppress(pymysql.OperationalError):
                    server.query("create database if not exists shop collate utf8mb4_unicode_ci", None)
                    return True
                return False

            try:
                wait_until(start[0], has_database)
                yield server
            finally:
                process.kill()


def mariadb_server() -> contextlib.AbstractContextManager[Server]:
    """It offers no TLS before version 11.4."""
    install = ["mariadb-install-db", "--no-defaults", "--auth-root-authentication-method=normal", "--skip-test-db"]
    return serve(install, ["mariadbd", "--no-defaults"], ["--innodb-log-file-size=16M", "--skip-name-resolve"])


def mysql_server() -> contextlib.AbstractContextManager[Server]:
    """Oracle's server. It offers TLS, with a certificate that names no host."""
    command = [str(MYSQLD), "--no-defaults"]
    return serve([*command, "--initialize-insecure"], [*command, "--mysqlx=off"], ["--innodb-redo-log-capacity=32M"])
