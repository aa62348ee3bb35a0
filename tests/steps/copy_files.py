"""The `copy` step against folders, OpenSSH and SeaweedFS, whose program `weed` must be on the PATH."""

import contextlib
import http.client
import json
import random
import re
import socket
import subprocess
import tempfile
import threading
import time
import urllib.parse
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import yaml

from .harness import ROOT, Terminal, apply, free_address, is_listening, put_secret, run, ssh_server, use, wait_until

PASSWORD = "p/@ss 'w\"ord $(id) %s\\n"
ODD_NAME = "zwölf 'a' [1] $(id) 100%20+#&.csv"
# The large file has two parts in S3.
FILES = {"empty.csv": b"", "large.csv": random.Random(0).randbytes(9_000_000), ODD_NAME: b"odd"}
S3_LOGIN = {"access_key_id": "escapement", "secret_access_key": "{{secrets.s3}}"}


def copy(terminal: Terminal, source: object, to: object, expected: str = "… succeeded", **inputs: object) -> Any:
    return use(terminal, "copy", expected, **{"from": source}, to=to, **inputs)


def contents(folder: Path) -> dict[str, bytes]:
    return {path.name: path.read_bytes() for path in folder.iterdir()}


def new_folder(terminal: Terminal, files: dict[str, bytes]) -> Path:
    folder = Path(tempfile.mkdtemp(dir=terminal.directory))
    for name, content in files.items():
        (folder / name).write_bytes(content)
    return folder


def start(terminal: Terminal, **task: object) -> str:
    apply(terminal, **task)
    return str(json.loads(terminal.run("escapement task run job -o json")[1])["id"])


def wait_for_status(terminal: Terminal, execution: str, status: str) -> None:
    command = f"escapement execution show {execution} -o json"
    wait_until(f"the status {status}", lambda: json.loads(terminal.run(command)[1])["status"] == status)


@contextlib.contextmanager
def slow_link(address: str) -> Iterator[str]:
    """Yields the address of a proxy that carries at most 2 MB a second."""
    host, port = address.split(":")

    def relay(source: socket.socket, target: socket.socket) -> None:
        with contextlib.suppress(OSError):
            while data := source.recv(65_536):
                target.sendall(data)
                time.sleep(len(data) / 2e6)
        with contextlib.suppress(OSError):
            target.shutdown(socket.SHUT_RDWR)

    def accept(listener: socket.socket) -> None:
        with contextlib.suppress(OSError):
            while True:
                ends = listener.accept()[0], socket.create_connection((host, int(port)))
                for pair in ends, ends[::-1]:
                    threading.Thread(target=relay, args=pair, daemon=True).start()

    with socket.create_server(("127.0.0.1", 0)) as listener:
        threading.Thread(target=accept, args=[listener], daemon=True).start()
        yield f"127.0.0.1:{listener.getsockname()[1]}"


@contextlib.contextmanager
def sftp_server(terminal: Terminal, options: str = "") -> Iterator[tuple[Path, str]]:
    """Yields the home directory and the address of a server that offers only SFTP, for a key or a password."""
    with tempfile.TemporaryDirectory(prefix="escapement-sshd-") as directory:
        home = Path(directory)
        terminal.check(f"for key in host user; do ssh-keygen -q -t ed25519 -N '' -f {home}/$key; done")
        put_secret(terminal, "key", (home / "user").read_text())
        put_secret(terminal, "password", PASSWORD)
        settings = f"Subsystem sftp internal-sftp\nForceCommand internal-sftp {options}\nAuthenticationMethods any"
        hashed = subprocess.check_output(["openssl", "passwd", "-6", "-stdin"], input=PASSWORD, text=True)
        with ssh_server(home, settings, hashed.strip()) as address:
            yield home, address


def sftp_login(home: Path) -> dict[str, str]:
    return {"key": "{{secrets.key}}", "known_hosts": "* " + (home / "host.pub").read_text()}


def filer_request(filer: str, method: str, path: str, body: bytes = b"") -> tuple[int, bytes]:
    """Uses the S3 server's own file API, which shows objects without the code under test."""
    with contextlib.closing(http.client.HTTPConnection(filer)) as connection:
        connection.request(method, urllib.parse.quote(f"/buckets/{path}"), body, {"Accept": "application/json"})
        response = connection.getresponse()
        return response.status, response.read()


@contextlib.contextmanager
def s3_server(terminal: Terminal) -> Iterator[tuple[str, str]]:
    """Yields the addresses of S3 and of the file API. The server has the bucket `shop`."""
    secret = "a-secret-for-tests-only"
    put_secret(terminal, "s3", secret)
    with tempfile.TemporaryDirectory(prefix="escapement-s3-") as directory:
        credentials = [{"accessKey": S3_LOGIN["access_key_id"], "secretKey": secret}]
        identity = {"name": "job", "credentials": credentials, "actions": ["Read", "Write", "List"]}
        Path(directory, "s3.json").write_text(json.dumps({"identities": [identity]}))
        command = ["weed", "-logtostderr", "server", "-filer", "-s3", "-ip=127.0.0.1", "-ip.bind=127.0.0.1",
                   "-master.telemetry=false", "-master.volumeSizeLimitMB=64", "-s3.port.iceberg=0",
                   "-master.electionTimeout=200ms", "-master.heartbeatInterval=50ms", "-volume.max=32",
                   "-volume.minFreeSpace=0", f"-dir={directory}", f"-s3.config={directory}/s3.json",
                   f"-filer.localSocket={directory}/filer", f"-s3.localSocket={directory}/s3"]
        free: set[str] = set()
        while len(free) < 8:
            free.add(free_address())
        addresses = {service: free.pop() for service in ("master", "volume", "filer", "s3")}
        grpc_ports = {service: free.pop().split(":")[1] for service in addresses}
        for service, address in addresses.items():
            command += [f"-{service}.port={address.split(':')[1]}", f"-{service}.port.grpc={grpc_ports[service]}"]

        log = Path(directory, "log")
        with log.open("w") as output, subprocess.Popen(command, stdout=output, stderr=output) as server:
            try:
                wait_until("weed", lambda: server.poll() is not None or is_listening(addresses["s3"]))
                assert server.poll() is None, log.read_text()
                assert filer_request(addresses["filer"], "POST", "shop/")[0] == 201
                # It listens before it has a volume.
                wait_until("a volume", lambda: filer_request(addresses["filer"], "PUT", "shop/a", b"a")[0] == 201)
                yield addresses["s3"], addresses["filer"]
            finally:
                server.kill()
                # The server has no option for the location of these sockets.
                for service, port in grpc_ports.items():
                    Path(f"/tmp/seaweedfs-{service}-grpc-{port}.sock").unlink(missing_ok=True)


def check_round_trip(terminal: Terminal, server: str, login: dict[str, str], stored: Callable[[str], bytes]) -> None:
    upload: dict[str, Any] = login | {"to_server": server}
    download: dict[str, Any] = login | {"from_server": server}
    source = new_folder(terminal, FILES | {"other.txt": b"other"})
    result = copy(terminal, source / "*.csv", "new/folder/", **upload)
    assert result == {"count": 3, "files": [{"name": name, "size": len(FILES[name])} for name in sorted(FILES)],
                      "paths": [f"new/folder/{name}" for name in sorted(FILES)]}
    assert {name: stored(f"new/folder/{name}") for name in FILES} == FILES

    copy(terminal, source / "other.txt", f"new/folder/{ODD_NAME}", **upload)
    target = new_folder(terminal, {"empty.csv": b"old"})
    copy(terminal, "new/folder/*", target, **download, stable_for="10ms")
    assert contents(target) == FILES | {ODD_NAME: b"other"}

    for missing in ["new/missing.csv", "new/*.csv", "missing/*"]:
        copy(terminal, missing, target, "… exit code 3 … there is no file …", **download)


def check_interrupted_uploads(terminal: Terminal, inputs: dict[str, str], is_unfinished: Callable[[], bool]) -> None:
    """The file takes minutes on a slow link, so the check acts while it is being copied."""
    source = new_folder(terminal, {}) / "huge.bin"
    task: dict[str, Any] = {"uses": "copy", "with": inputs | {"from": source, "to": "slow/"}, "kill_grace": "1h"}
    with source.open("wb") as file:
        file.truncate(2**30)
        execution = start(terminal, **task)
        wait_until("the upload", is_unfinished)
        terminal.check(f"escapement execution cancel {execution}")
        wait_for_status(terminal, execution, "cancelled")
        assert not is_unfinished()

        execution = start(terminal, **task)
        wait_until("the upload", is_unfinished)
        file.truncate(1)
        wait_for_status(terminal, execution, "failed")
        terminal.check(f"escapement logs {execution}", "… changed during the copy …")
        assert not is_unfinished()


def sftp(terminal: Terminal) -> None:
    with sftp_server(terminal) as (home, address):
        url = f"sftp://deploy@{address}"
        login = sftp_login(home)
        check_round_trip(terminal, url, login, lambda path: (home / path).read_bytes())
        assert contents(home / "new/folder").keys() == FILES.keys()

        script = new_folder(terminal, {"run.sh": b"true"}) / "run.sh"
        script.chmod(0o700)
        copy(terminal, script, "./", **login, to_server=url)
        copy(terminal, "run.sh", script.with_name("back.sh"), **login, from_server=url)
        assert [it.stat().st_mode & 0o777 for it in (home / "run.sh", script.with_name("back.sh"))] == [0o700, 0o700]

        def download(expected: str, **inputs: str) -> None:
            copy(terminal, "new/folder/empty.csv", script.parent, expected, **login | inputs, from_server=url)

        download("… succeeded", key="", password="{{secrets.password}}")
        download("… has refused the login … exit code 1 …", key="", password="wrong password")
        download("… is unknown or has changed … exit code 1 …", known_hosts="* " + (home / "user.pub").read_text())

        with slow_link(address) as slow:
            check_interrupted_uploads(terminal, login | {"to_server": f"sftp://deploy@{slow}"},
                                      lambda: any(home.glob("slow/.escapement-*")))
        assert contents(home / "slow") == {}


def limited_sftp(terminal: Terminal) -> None:
    """Many servers lack OpenSSH's extensions, and a drop box shows nothing."""
    source = new_folder(terminal, {"a.csv": b"new"})
    for denied, expected, content in [("posix-rename,fsync,limits,stat,opendir", "… succeeded", b"new"),
                                      ("posix-rename,rename", "… Permission denied … exit code 1 …", b"old")]:
        with sftp_server(terminal, f"-P {denied}") as (home, address):
            (home / "a.csv").write_bytes(b"old")
            copy(terminal, source / "a.csv", "./", expected, **sftp_login(home), to_server=f"sftp://deploy@{address}")
            assert (home / "a.csv").read_bytes() == content
            assert not any(home.glob(".escapement-*"))


def s3(terminal: Terminal) -> None:
    with s3_server(terminal) as (address, filer):
        url = f"s3://shop?endpoint=http://{address}"
        check_round_trip(terminal, url, S3_LOGIN, lambda path: filer_request(filer, "GET", f"shop/{path}")[1])

        target = new_folder(terminal, {})
        for path in ["a", "*"]:
            copy(terminal, path, target, "… exit code 1 … NoSuchBucket …", **S3_LOGIN,
                 from_server=url.replace("shop", "typo"))

        inputs = {"from_server": "s3://shop", "from": "new/folder/empty.csv", "to": target}
        env = {"AWS_ACCESS_KEY_ID": S3_LOGIN["access_key_id"], "AWS_SECRET_ACCESS_KEY": "{{secrets.s3}}",
               "AWS_ENDPOINT_URL": f"http://{address}", "AWS_ALLOW_HTTP": "true"}
        task: dict[str, Any] = {"uses": "copy", "with": inputs}
        run(terminal, **task, env=env)
        run(terminal, "… access is denied … exit code 1 …", **task, env=env | {"AWS_SECRET_ACCESS_KEY": "wrong secret"})

        def is_unfinished() -> bool:
            status, listing = filer_request(filer, "GET", "shop/.uploads/")
            uploads = json.loads(listing)["Entries"] if status == 200 else None
            # A part that arrives after the abort can leave a folder, which has no key and is not an upload.
            return any("key" in (upload["Extended"] or {}) for upload in uploads or [])

        with slow_link(address) as slow:
            slow_url = f"s3://shop?endpoint=http://{slow}"
            check_interrupted_uploads(terminal, S3_LOGIN | {"to_server": slow_url}, is_unfinished)
        assert filer_request(filer, "GET", "shop/slow/huge.bin")[0] == 404


def silent_server(terminal: Terminal) -> None:
    put_secret(terminal, "s3", "a-secret-for-tests-only")
    for url, login in [("sftp://deploy@{}", {}), ("s3://shop?endpoint=http://{}", S3_LOGIN)]:
        with socket.create_server(("127.0.0.1", 0)) as listener:
            listener.settimeout(60)
            server = url.format(f"127.0.0.1:{listener.getsockname()[1]}")
            inputs = login | {"from_server": server, "from": "a", "to": str(terminal.directory / "a")}
            execution = start(terminal, **{"uses": "copy", "with": inputs}, kill_grace="1h")
            with listener.accept()[0]:
                terminal.check(f"escapement execution cancel {execution}")
                wait_for_status(terminal, execution, "cancelled")


def discarded(terminal: Terminal) -> None:
    inputs = {"from": new_folder(terminal, {"a.csv": b"a"}) / "a.csv", "to": "{{parameters.to}}"}
    task: dict[str, Any] = {"uses": "copy", "with": inputs, "parameters": {"to": {"default": "a.csv"}}}
    run(terminal, "… would be removed when the step ends …", **task)
    run(terminal, **task, artifacts=["a.csv"])


def delivery(terminal: Terminal) -> None:
    """The first example of the guide to waiting, with shorter times."""
    inbox = new_folder(terminal, {})
    example = re.findall(r"^```yaml\n(.*?)^```", (ROOT / "docs/guides/waiting.md").read_text(), re.M | re.S)[0]
    step = yaml.safe_load(example.replace("/srv/inbox", str(inbox)))["steps"][0]
    step["with"]["stable_for"] = step["poll"]["every"] = "1s"
    load = {"name": "load", "matrix": {"file": "{{steps.delivered.result.paths}}"},
            "script": f'cp "$MATRIX_FILE" {inbox}/loaded'}
    execution = start(terminal, workspace=True, steps=[step, load])

    missing: list[str] = []

    def has_tried() -> bool:
        missing.extend(re.findall(r'there is no file "(.*)"', terminal.run(f"escapement logs {execution}")[1]))
        return bool(missing)

    wait_until("a try", has_tried)
    (inbox / "upload").write_text("tea,42\n")
    (inbox / "upload").rename(missing[0])
    wait_for_status(terminal, execution, "succeeded")
    assert (inbox / "loaded").read_text() == "tea,42\n"


CHECKS = [discarded, delivery, sftp, limited_sftp, silent_server]
OPTIONAL_CHECKS = [s3]
