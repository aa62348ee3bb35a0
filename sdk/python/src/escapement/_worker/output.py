"""An attempt's output. All lines are kept, because the next node has none of them after a failover."""

from datetime import UTC, datetime
from typing import Any

from .._encoding import encode

OUTPUT_BYTES_MAX = 8 * 1024 * 1024
BATCH_LINES_MAX = 1000


class Output:
    def __init__(self) -> None:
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
        self.stored = max(0, min(self.stored, len(self.lines) - 1))

    def batch(self, bytes_max: int) -> tuple[list[Any], int]:
        """Returns the next lines to upload and their size, which exceeds `bytes_max` by at most one line."""
        batch, batch_bytes = [], 0
        for line, size in self.lines[self.stored : self.stored + BATCH_LINES_MAX]:
            batch.append(line)
            batch_bytes += size
            if batch_bytes > bytes_max:
                break
        return batch, batch_bytes
