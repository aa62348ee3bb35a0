"""The sending end of a pipe between two of the worker's processes."""

import json
import os
import threading
from typing import IO


def message(kind: str, value: object, attempt: int = 0) -> bytes:
    return f"{json.dumps([kind, attempt, value])}\n".encode()


class Sender:
    def __init__(self, pipe: IO[bytes]) -> None:
        self.pipe = pipe
        self.pid = os.getpid()
        self.lock = threading.RLock()

    def send(self, kind: str, value: object, attempt: int = 0) -> None:
        self.write(message(kind, value, attempt))

    def write(self, messages: bytes) -> None:
        # The lock does not exclude a forked process, whose writes could split a message.
        if os.getpid() != self.pid:
            return
        try:
            with self.lock:
                self.pipe.write(messages)
                self.pipe.flush()
        except (OSError, ValueError):
            # The receiver has exited, which the reader of its messages reports.
            pass
