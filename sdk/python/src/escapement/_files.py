"""The reports and artifacts of an attempt, which are sent with its completion."""

import os
import re
import threading
from pathlib import Path
from typing import Literal, NamedTuple, TypeAlias

FILES_MAX = 499
# A request may have 64 MiB. The rest is for the completion and the headers of the parts.
CONTENT_BYTES_MAX = 63 * 1024 * 1024
NAME_BYTES_MAX = 1024
# The log lists an attempt's files in 56 KiB, including the node's own. Each takes its name and a fixed size.
LIST_BYTES_MAX = 55 * 1024
LIST_ENTRY_BYTES = 48
FORBIDDEN_IN_NAME = re.compile(r'["\\\x00-\x1f\x7f-\x9f\ud800-\udfff]')

FileSource: TypeAlias = str | os.PathLike[str] | bytes
"""The path of a file, or its content."""
FileKind: TypeAlias = Literal["junit", "artifact"]


class File(NamedTuple):
    kind: FileKind
    name: str
    content: bytes


class Files:
    """Checks each file as the node will, so that the job gets the error while it can still react."""

    def __init__(self) -> None:
        self.added: list[File] = []
        self.is_closed = False
        self.lock = threading.Lock()

    def add(self, kind: FileKind, source: FileSource, name: str | None) -> None:
        if name is None:
            if isinstance(source, bytes):
                raise ValueError("name is required for a file that is given as bytes")
            name = Path(source).name
        _check_name(name)
        with self.lock:
            if self.is_closed:
                raise RuntimeError(f"cannot add {name!r}: the job has ended")
            for file in self.added:
                if f"{name}/".startswith(f"{file.name}/") or file.name.startswith(f"{name}/"):
                    raise ValueError(f"cannot add {name!r}: the attempt already has {file.name!r}; pass another name")
            if len(self.added) == FILES_MAX:
                raise ValueError(f"cannot add {name!r}: an attempt has at most {FILES_MAX} files")
            names = [name, *(file.name for file in self.added)]
            if sum(LIST_ENTRY_BYTES + len(one.encode()) for one in names) > LIST_BYTES_MAX:
                raise ValueError(f"cannot add {name!r}: too many files with long names; put them into an archive")
            bytes_left = CONTENT_BYTES_MAX - sum(len(file.content) for file in self.added)
            content = source if isinstance(source, bytes) else _read(source, bytes_left + 1)
            if len(content) > bytes_left:
                raise ValueError(f"cannot add {name!r}: an attempt's files have at most {CONTENT_BYTES_MAX >> 20} MiB")
            self.added.append(File(kind, name, content))

    def close(self) -> list[File]:
        with self.lock:
            self.is_closed = True
            return self.added


def _read(path: str | os.PathLike[str], bytes_max: int) -> bytes:
    with Path(path).open("rb") as file:
        return file.read(bytes_max)


def _check_name(name: str) -> None:
    components = name.split("/")
    if FORBIDDEN_IN_NAME.search(name):
        rule = "must be UTF-8 without control characters, double quotes or backslashes"
    elif {"", ".", ".."} & set(components):
        rule = 'must be a relative path without empty, "." or ".." components'
    elif components[0] == ".escapement":
        rule = "must not be in .escapement/, which is reserved"
    elif len(name.encode()) > NAME_BYTES_MAX:
        rule = f"must have at most {NAME_BYTES_MAX} bytes"
    else:
        return
    raise ValueError(f"the file name {name!r} {rule}")
