"""Uploads an attempt's output. All lines are kept, because the next node has none of them after a failover."""

from datetime import UTC, datetime
from typing import Any

from .._client import Client
from .._encoding import encode
from .._errors import EscapementError

OUTPUT_BYTES_MAX = 8 * 1024 * 1024
# A load balancer that alternates between nodes could rewind an upload forever.
REWINDS_MAX = 10
BATCH_LINES_MAX = 1000
BATCH_BYTES_MAX = 512 * 1024


class Output:
    """One thread may append while another sends."""

    def __init__(self, client: Client, execution_id: str, lease_token: str) -> None:
        self.client = client
        self.execution_id = execution_id
        self.lease_token = lease_token
        self.lines: list[tuple[Any, int]] = []
        self.bytes = 0
        self.stored = 0

    def append(self, stream: str, text: str) -> None:
        if self.bytes > OUTPUT_BYTES_MAX:
            return
        line = {"stream": stream, "text": text, "at": datetime.now(UTC).isoformat(timespec="milliseconds")}
        size = len(encode(line))
        self.bytes += size
        if self.bytes > OUTPUT_BYTES_MAX:
            line |= {"stream": "stderr", "text": f"output truncated: a worker sends at most {OUTPUT_BYTES_MAX} bytes"}
        self.lines.append((line, size))

    def recheck(self) -> None:
        """Repeats the last line with the next upload, which shows whether the current node has the earlier ones."""
        self.stored = max(0, self.stored - 1)

    def send(self) -> None:
        count, rewinds = len(self.lines), 0
        while (start := self.stored) < count:
            batch, batch_bytes = [], 0
            for line, size in self.lines[start : start + BATCH_LINES_MAX]:
                batch.append(line)
                batch_bytes += size
                if batch_bytes > BATCH_BYTES_MAX:
                    break
            response = self.client.append_output(
                self.execution_id, {"lease_token": self.lease_token, "from": start, "lines": batch}
            )
            self.stored = response["stored"]
            rewinds += self.stored <= start
            if rewinds > REWINDS_MAX:
                raise EscapementError("the upload makes no progress: a load balancer must keep a worker on one node")
