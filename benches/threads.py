"""Measures the CPU time of another process, and of each of its threads."""

import time
from collections import Counter
from pathlib import Path
from typing import NamedTuple

from floors import wait

# Sampling takes CPU time from the measured process, on a machine with few cores.
SAMPLE_INTERVAL_SECONDS = 0.25
IDLE_WINDOW_SECONDS = 0.5
IDLE_CORES_MAX = 0.05
# Threads with a smaller share are not listed.
LISTED_PERCENT_MIN = 0.5
CPUCLOCK_SCHED = 2


class Usage(NamedTuple):
    """The CPU seconds that a process and its threads, by id, had used at a monotonic time."""

    at: float
    process: float
    threads: dict[int, float]


class Meter:
    """Remembers each thread's last sample, because a thread that ends disappears from /proc."""

    def __init__(self, pid: int) -> None:
        self.pid = pid
        self.names: dict[int, str] = {}
        self.seconds: dict[int, float] = {}
        self.sampled_at = 0.0

    def process_seconds(self) -> float:
        """Includes the threads that have ended. Python lacks clock_getcpuclockid(3), which computes this clock id."""
        return time.clock_gettime(~self.pid << 3 | CPUCLOCK_SCHED)

    def usage(self) -> Usage:
        self.sampled_at = time.monotonic()
        process = self.process_seconds()
        for task in Path(f"/proc/{self.pid}/task").iterdir():
            thread = int(task.name)
            try:
                self.names[thread] = "main" if thread == self.pid else (task / "comm").read_text().strip()
                self.seconds[thread] = int((task / "schedstat").read_text().split()[0]) / 1e9
            except (FileNotFoundError, ProcessLookupError):
                continue
        return Usage(self.sampled_at, process, dict(self.seconds))

    def sample(self) -> None:
        """Call this while waiting, so that the time of a thread that ends is not lost."""
        if time.monotonic() - self.sampled_at >= SAMPLE_INTERVAL_SECONDS:
            self.usage()

    def until_idle(self) -> Usage:
        """Waits until the process is idle, and returns its usage at the start of the idle window."""
        samples: list[Usage] = []

        def is_idle() -> bool:
            samples.append(now := self.usage())
            while len(samples) > 1 and now.at - samples[1].at >= IDLE_WINDOW_SECONDS:
                del samples[0]
            seconds = now.at - samples[0].at
            return seconds >= IDLE_WINDOW_SECONDS and now.process - samples[0].process < IDLE_CORES_MAX * seconds

        wait(is_idle, IDLE_WINDOW_SECONDS / 10)
        return samples[0]

    def shares(self, start: Usage, end: Usage) -> dict[str, float]:
        """Each thread's percentage of the process's CPU time between two samples, with the largest first."""
        total = end.process - start.process
        if total <= 0:
            return {}

        # Threads of one name are numbered in the order of their ids, so that a number means the same in each run.
        occurrences: Counter[str] = Counter()
        used = {}
        for thread, seconds in sorted(end.threads.items()):
            name = self.names[thread]
            occurrences[name] += 1
            label = name if occurrences[name] == 1 else f"{name} #{occurrences[name]}"
            used[label] = seconds - start.threads.get(thread, 0)

        ranked = sorted(used.items(), key=lambda item: item[1], reverse=True)
        # The time between a thread's last sample and its end. It comes last, because it is not one thread's.
        ranked.append(("ended threads", total - sum(used.values())))
        percents = {label: round(100 * seconds / total, 1) for label, seconds in ranked}
        return {label: percent for label, percent in percents.items() if percent >= LISTED_PERCENT_MIN}
