"""Copies what a job prints or logs to its attempt. A context variable separates concurrent jobs."""

import logging
import sys
import threading
from collections.abc import Callable, Iterable, Iterator
from contextlib import ExitStack, contextmanager, redirect_stderr, redirect_stdout
from contextvars import ContextVar
from typing import Any, TextIO, cast

LINE_CHARACTERS_MAX = 4000


class LineWriter:
    """Splits the text of each stream into lines of bounded length."""

    def __init__(self, send: Callable[[str, object], None]) -> None:
        self.send = send
        self.partial = {"stdout": "", "stderr": ""}
        self.lock = threading.RLock()

    def write(self, stream: str, text: str) -> None:
        with self.lock:
            *lines, rest = (self.partial[stream] + text.encode(errors="replace").decode()).split("\n")
            if len(rest) > LINE_CHARACTERS_MAX:
                cut = (len(rest) - 1) // LINE_CHARACTERS_MAX * LINE_CHARACTERS_MAX
                lines, rest = [*lines, rest[:cut]], rest[cut:]
            self.partial[stream] = rest
            for line in lines:
                for start in range(0, len(line) or 1, LINE_CHARACTERS_MAX):
                    self.send("line", [stream, line[start : start + LINE_CHARACTERS_MAX].removesuffix("\r")])

    def flush(self) -> None:
        for stream, rest in self.partial.items():
            if rest:
                self.write(stream, "\n")


writer: ContextVar[LineWriter | None] = ContextVar("escapement.writer", default=None)


class _Tee:
    def __init__(self, stream: str, original: TextIO) -> None:
        self._stream = stream
        self._original = original

    def write(self, text: str) -> int:
        written = self._original.write(text)
        if lines := writer.get():
            lines.write(self._stream, text)
        return written

    def writelines(self, lines: Iterable[str]) -> None:
        self.write("".join(lines))

    def __getattr__(self, name: str) -> Any:
        return getattr(self._original, name)


class _Handler(logging.Handler):
    def emit(self, record: logging.LogRecord) -> None:
        if (lines := writer.get()) and not _reaches_tee(record):
            try:
                lines.write("stderr", self.format(record) + "\n")
            except Exception:
                self.handleError(record)


def _reaches_tee(record: logging.LogRecord) -> bool:
    """Whether another handler prints the record to a captured stream."""
    logger: logging.Logger | None = logging.getLogger(record.name)
    while logger:
        for handler in logger.handlers:
            if isinstance(getattr(handler, "stream", None), _Tee) and record.levelno >= handler.level:
                return True
        logger = logger.parent
    return False


def _install(undo: ExitStack) -> None:
    root = logging.getLogger()
    handlers: list[logging.Handler] = [_Handler()]
    if not root.handlers:
        handlers.append(logging.StreamHandler())
        undo.callback(root.setLevel, root.level)
        root.setLevel(min(root.level, logging.INFO))
        # At INFO, it logs every request of the SDK.
        if (httpx := logging.getLogger("httpx")).level == logging.NOTSET:
            httpx.setLevel(logging.WARNING)
            undo.callback(httpx.setLevel, logging.NOTSET)
    for handler in handlers:
        handler.setFormatter(logging.Formatter("%(levelname)s %(name)s: %(message)s"))
        root.addHandler(handler)
        undo.callback(root.removeHandler, handler)
    undo.enter_context(redirect_stdout(cast(TextIO, _Tee("stdout", sys.stdout))))
    undo.enter_context(redirect_stderr(cast(TextIO, _Tee("stderr", sys.stderr))))


_lock = threading.Lock()
_undo = ExitStack()
_workers = 0


@contextmanager
def capturing() -> Iterator[None]:
    """Captures output until the last worker of the process has stopped."""
    global _workers
    with _lock:
        if _workers == 0:
            _install(_undo)
        _workers += 1
    try:
        yield
    finally:
        with _lock:
            _workers -= 1
            if _workers == 0:
                _undo.close()
