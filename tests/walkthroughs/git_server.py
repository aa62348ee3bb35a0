"""Serves repositories behind a token: git's own HTTP back end, and the downloads of Git LFS."""

import base64
import contextlib
import http.server
import json
import os
import subprocess
import threading
from collections.abc import Iterator
from pathlib import Path


@contextlib.contextmanager
def git_server(root: Path, token: str) -> Iterator[str]:
    """Yields the URL of the directories `NAME.git` in `root`."""
    credentials = "Basic " + base64.b64encode(f"x-access-token:{token}".encode()).decode()

    class Handler(http.server.BaseHTTPRequestHandler):
        def reply(self, status: int, headers: dict[str, str], body: bytes = b"") -> None:
            self.send_response_only(status)
            for name, value in (headers | {"Content-Length": str(len(body))}).items():
                self.send_header(name, value)
            self.end_headers()
            self.wfile.write(body)

        def do_GET(self) -> None:
            body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
            _, name, rest = self.path.split("/", 2)

            if not name.endswith(".git"):
                self.reply(301, {"Location": f"/{name}.git/{rest}"})
            elif self.headers["Authorization"] != credentials:
                self.reply(401, {"WWW-Authenticate": "Basic"})
            elif rest == "info/lfs/objects/batch":
                objects = json.loads(body)["objects"]
                for item in objects:
                    item["actions"] = {"download": {"href": f"http://{self.headers['Host']}/{name}/lfs/{item['oid']}"}}
                batch = json.dumps({"objects": objects}).encode()
                self.reply(200, {"Content-Type": "application/vnd.git-lfs+json"}, batch)
            elif rest.startswith("lfs/"):
                self.reply(200, {}, next((root / name).rglob(Path(rest).name)).read_bytes())
            else:
                self.run_git(body)

        do_POST = do_GET

        def run_git(self, body: bytes) -> None:
            path, _, query = self.path.partition("?")
            variables = {"PATH": os.environ["PATH"], "GIT_PROJECT_ROOT": str(root), "GIT_HTTP_EXPORT_ALL": "1",
                         "PATH_INFO": path, "QUERY_STRING": query, "REQUEST_METHOD": self.command,
                         "CONTENT_TYPE": self.headers.get("Content-Type", "")}
            output = subprocess.run(["git", "http-backend"], input=body, env=variables, capture_output=True).stdout

            head, _, content = output.partition(b"\r\n\r\n")
            headers = dict(line.split(": ", 1) for line in head.decode().splitlines())
            self.reply(int(headers.pop("Status", "200")[:3]), headers, content)

    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, args=[0.05]).start()
        try:
            yield f"http://127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()
