"""A copy of the application that forks, kills and reaps the pool's children.

It is forked before the worker has threads, and never starts one, so a replacement child inherits no lock that is held.
It runs no jobs, so it can always clean up after a runner that was killed.

Invariant: a child's exit is reported only after the processes that it started were killed.
"""

import ctypes
import gc
import os
import selectors
import signal
import socket
import struct
import sys
import time
import traceback
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

# A child's number. With file descriptors it requests a fork, and without them a kill.
REQUEST = struct.Struct("=q")
# A child's number, and its exit code or negated signal.
EXIT = struct.Struct("=qq")
PARENT_CHECK_SECONDS = 0.5
# A process in uninterruptible I/O dies only when that ends.
REAP_SECONDS_MAX = 1
REAP_POLL_SECONDS = 0.005
PR_SET_PDEATHSIG = 1
PR_SET_CHILD_SUBREAPER = 36


class ForkServer:
    """The runner's handle. Each child calls `main` with the file descriptors that were given to `fork`."""

    def __init__(self, main: Callable[[int, int], None]) -> None:
        self.requests, requests = socket.socketpair()
        self.exits, exits = os.pipe()
        parent = os.getpid()
        # Buffered text would be written again by every child.
        flush_streams()

        self.pid = os.fork()
        if self.pid == 0:
            with _then_exit():
                self.requests.close()
                os.close(self.exits)
                _Server(requests, exits, main).serve(parent)
        requests.close()
        os.close(exits)

    def fork(self, number: int, jobs: int, control: int) -> None:
        socket.send_fds(self.requests, [REQUEST.pack(number)], [jobs, control])

    def kill(self, number: int) -> None:
        with suppress(OSError):
            self.requests.sendall(REQUEST.pack(number))

    def read_exit(self) -> tuple[int, int] | None:
        """Returns None if the server itself has exited."""
        data = os.read(self.exits, EXIT.size)
        return EXIT.unpack(data) if data else None

    def close(self) -> None:
        """Kills the remaining children."""
        with self.requests, suppress(OSError):
            self.requests.shutdown(socket.SHUT_WR)
        with suppress(ChildProcessError):
            os.waitpid(self.pid, 0)
        os.close(self.exits)


class _Server:
    def __init__(self, requests: socket.socket, exits: int, main: Callable[[int, int], None]) -> None:
        self.requests = requests
        self.exits = exits
        self.main = main
        self.numbers: dict[int, int] = {}
        self.wakeups, self.waker = socket.socketpair()

    def serve(self, parent: int) -> None:
        os.setsid()
        _prctl(PR_SET_CHILD_SUBREAPER, 1)
        # Service managers signal every process, but the runner leads the shutdown. Programs would inherit SIG_IGN.
        for number in (signal.SIGINT, signal.SIGTERM, signal.SIGCHLD):
            signal.signal(number, lambda number, frame: None)
        self.waker.setblocking(False)
        signal.set_wakeup_fd(self.waker.fileno(), warn_on_full_buffer=False)
        # A collection would copy the shared pages into each child.
        gc.freeze()

        selector = selectors.PollSelector()
        selector.register(self.requests, selectors.EVENT_READ)
        selector.register(self.wakeups, selectors.EVENT_READ)
        try:
            # Another process that the application forked can keep the socket open after the runner has died.
            while os.getppid() == parent:
                for key, _ in selector.select(PARENT_CHECK_SECONDS):
                    if key.fileobj is self.wakeups:
                        self.wakeups.recv(4096)
                    elif not self.handle_request():
                        return
                self.reap()
        finally:
            while self.numbers:
                kill_group(self.numbers.popitem()[0])
            self.kill_orphans()

    def handle_request(self) -> bool:
        data, descriptors, _, _ = socket.recv_fds(self.requests, REQUEST.size, 2)
        if not data:
            return False
        [number] = REQUEST.unpack(data)
        if descriptors:
            self.numbers[self.fork(descriptors)] = number
        else:
            for pid in self.numbers:
                if self.numbers[pid] == number:
                    os.kill(pid, signal.SIGKILL)
        return True

    def fork(self, descriptors: list[int]) -> int:
        pid = os.fork()
        if pid == 0:
            with _then_exit():
                self.become_child()
                for descriptor in descriptors:
                    os.set_inheritable(descriptor, False)
                self.main(*descriptors)
        for descriptor in descriptors:
            os.close(descriptor)
        return pid

    def become_child(self) -> None:
        os.setpgid(0, 0)
        _prctl(PR_SET_PDEATHSIG, signal.SIGKILL)
        # Its descendants thus reach the server only when it dies, also those that have left its process group.
        _prctl(PR_SET_CHILD_SUBREAPER, 1)

        signal.set_wakeup_fd(-1)
        signal.signal(signal.SIGCHLD, signal.SIG_DFL)
        for inherited in (self.requests, self.wakeups, self.waker):
            inherited.close()
        os.close(self.exits)

    def reap(self) -> None:
        while self.numbers:
            pid, status = os.waitpid(-1, os.WNOHANG)
            if pid == 0:
                return
            if (number := self.numbers.pop(pid, None)) is not None:
                kill_group(pid)
                self.kill_orphans()
                with suppress(BrokenPipeError):
                    os.write(self.exits, EXIT.pack(number, os.waitstatus_to_exitcode(status)))

    def kill_orphans(self) -> None:
        deadline = time.monotonic() + REAP_SECONDS_MAX
        # Each round adopts the next generation.
        while (orphans := child_pids() - self.numbers.keys()) and time.monotonic() < deadline:
            for pid in orphans:
                with suppress(OSError):
                    os.kill(pid, signal.SIGKILL)
                    os.waitpid(pid, os.WNOHANG)
            time.sleep(REAP_POLL_SECONDS)


def child_pids() -> set[int]:
    """The processes that the main thread has started or adopted. Only Linux lists them."""
    try:
        return set(map(int, Path(f"/proc/self/task/{os.getpid()}/children").read_text().split()))
    except OSError:
        return set()


def kill_group(pid: int) -> None:
    with suppress(OSError):
        os.killpg(pid, signal.SIGKILL)


def flush_streams() -> None:
    with suppress(AttributeError, OSError, ValueError):
        sys.stdout.flush()
        sys.stderr.flush()


def _prctl(option: int, value: int) -> None:
    if sys.platform == "linux":
        ctypes.CDLL(None).prctl(option, *map(ctypes.c_ulong, (value, 0, 0, 0)))


@contextmanager
def _then_exit() -> Iterator[None]:
    """Keeps a forked process from returning into the application, and from running its `atexit` functions."""
    status = 1
    try:
        yield
        status = 0
    except BaseException:
        traceback.print_exc()
    finally:
        flush_streams()
        os._exit(status)
