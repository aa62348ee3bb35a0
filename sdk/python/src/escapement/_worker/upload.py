"""An attempt's files in the sidecar, and the request that sends them with the completion."""

import base64
import uuid
from collections.abc import Iterator

from .._client import Client
from .._encoding import encode
from .._files import File

# Decoding a whole file at once would hold the sidecar's GIL, and delay its heartbeats.
CHUNK_BYTES = 256 * 1024


def chunks(files: list[File]) -> Iterator[tuple[str, str, str]]:
    """Yields the arguments of `Upload.append`, at least once for each file."""
    for kind, name, content in files:
        for start in range(0, len(content) or 1, CHUNK_BYTES):
            yield kind, name, base64.b64encode(content[start : start + CHUNK_BYTES]).decode()


class Upload:
    def __init__(self) -> None:
        # Also the idempotency key, so that a repeated request is identical to the first.
        self.boundary = uuid.uuid4().hex
        self.parts: list[bytes] = []
        self.last_name: str | None = None

    def append(self, kind: str, name: str, chunk: str) -> None:
        if name != self.last_name:
            self.last_name = name
            self.parts.append(b"\r\n" + self.header(f'name="{kind}"; filename="{name}"'))
        self.parts.append(base64.b64decode(chunk))

    def header(self, disposition: str) -> bytes:
        return f"--{self.boundary}\r\nContent-Disposition: form-data; {disposition}\r\n\r\n".encode()

    def send(self, client: Client, execution_id: str, completion: object) -> None:
        end = f"\r\n--{self.boundary}--\r\n".encode()
        body = b"".join([self.header('name="completion"'), encode(completion), *self.parts, end])
        content_type = f"multipart/form-data; boundary={self.boundary}"
        client.complete_attempt_with_files(execution_id, body, content_type=content_type, idempotency_key=self.boundary)
