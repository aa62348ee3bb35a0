"""Checks that yaml-language-server with `escapement schema` gives the same verdicts as `escapement check`.

Usage: verdicts.py BINARY YAML_LANGUAGE_SERVER. The files are the cases of `corpus.yaml` and the project's examples.
"""

import json
import re
import subprocess
import sys
import tempfile
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import IO, Any

ROOT = Path(__file__).resolve().parents[2]
TIMEOUT_SECONDS = 120


def cases() -> Iterator[tuple[str, bool, str]]:
    """The name, the expected verdict and the text of each file."""
    parts = re.split(r"^# (valid|invalid): (.*)\n", (Path(__file__).parent / "corpus.yaml").read_text(), flags=re.M)
    for verdict, name, text in zip(parts[1::3], parts[2::3], parts[3::3], strict=True):
        yield name, verdict == "valid", text
    for path in [*sorted(ROOT.glob("examples/*/*.yaml")), ROOT / "crates/cli/src/tasks/demo.yaml"]:
        yield str(path.relative_to(ROOT)), True, path.read_text()


def send(stream: IO[bytes], message: dict[str, Any]) -> None:
    body = json.dumps({"jsonrpc": "2.0", **message}).encode()
    stream.write(b"Content-Length: %d\r\n\r\n%s" % (len(body), body))
    stream.flush()


def receive(stream: IO[bytes]) -> Any:
    length = 0
    while line := stream.readline().strip():
        if line.startswith(b"Content-Length:"):
            length = int(line.split()[1])
    if not length:
        sys.exit("yaml-language-server has ended")
    return json.loads(stream.read(length))


def diagnostics(server: str, schema: Path, files: list[Path]) -> dict[str, list[str]]:
    """Opens the files as an editor does, and returns the messages by URI."""
    # Without these settings, the server downloads catalogs of schemas.
    settings = {
        "validate": True,
        "schemaStore": {"enable": False},
        "kubernetesCRDStore": {"enable": False},
        "schemas": {schema.as_uri(): "*.yaml"},
    }
    found: dict[str, list[str]] = {}
    with subprocess.Popen([server, "--stdio"], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        assert process.stdin and process.stdout
        watchdog = threading.Timer(TIMEOUT_SECONDS, process.kill)
        watchdog.start()
        try:
            capabilities = {"workspace": {"configuration": True}}
            send(process.stdin, {"id": 0, "method": "initialize", "params": {"capabilities": capabilities}})
            while len(found) < len(files):
                message = receive(process.stdout)
                method = message.get("method")
                if method is None and message["id"] == 0:
                    send(process.stdin, {"method": "initialized", "params": {}})
                elif method == "workspace/configuration":
                    result = [settings if item["section"] == "yaml" else {} for item in message["params"]["items"]]
                    send(process.stdin, {"id": message["id"], "result": result})
                    for file in files:
                        document = {"uri": file.as_uri(), "languageId": "yaml", "version": 1, "text": file.read_text()}
                        send(process.stdin, {"method": "textDocument/didOpen", "params": {"textDocument": document}})
                elif method == "textDocument/publishDiagnostics":
                    items = message["params"]["diagnostics"]
                    found[message["params"]["uri"]] = [item["message"] for item in items]
                elif method and "id" in message:
                    send(process.stdin, {"id": message["id"], "result": None})
        finally:
            watchdog.cancel()
            process.kill()
    return found


def main(binary: str, server: str) -> int:
    def check(file: Path) -> subprocess.CompletedProcess[str]:
        return subprocess.run([binary, "check", file], capture_output=True, text=True, timeout=TIMEOUT_SECONDS)

    corpus = list(cases())
    with tempfile.TemporaryDirectory() as name, ThreadPoolExecutor(2) as pool:
        directory = Path(name)
        schema = directory / "tasks.schema.json"
        schema.write_bytes(subprocess.check_output([binary, "schema"]))
        (directory / "job.sh").write_text("true\n")
        files = [directory / f"{number}.yaml" for number in range(len(corpus))]
        for file, (_, _, text) in zip(files, corpus, strict=True):
            file.write_text(text)

        checks = pool.map(check, files)
        messages = diagnostics(server, schema, files)
        failures = 0
        for file, (title, is_valid, _), checked in zip(files, corpus, checks, strict=True):
            editor = messages[file.as_uri()]
            is_located = is_valid or re.search(rf"^error: {re.escape(str(file))}:\d+:\d+: ", checked.stderr, re.M)
            if checked.returncode != (0 if is_valid else 1) or bool(editor) == is_valid or not is_located:
                failures += 1
                print(f"{title}: expected to be {'valid' if is_valid else 'invalid'}")
                print(f"  the editor: {editor}\n  check exits with {checked.returncode}: {checked.stderr}")
    print(f"{len(corpus) - failures} of {len(corpus)} files get the expected verdict from the editor and from check")
    return 1 if failures else 0


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
