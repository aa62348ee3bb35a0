#!/usr/bin/env python3
"""Hands jobs of every minute from Debian's cron to a node, back, and over again. Each minute must have one effect.

    cutover.py BINARY [PORT]

Needs root, and `cron` and `crontab` on the PATH. It runs in a private mount namespace, where the machine's crontabs are
hidden. It takes four minutes at most, on the real clock.
"""

import datetime
import json
import os
import pathlib
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable

IN_NAMESPACE = "CUTOVER_IN_NAMESPACE"
# Each job logs the time, who started it, and a text that shows how its line was read.
CRONTAB = r"""# A comment
SIDE = env | grep -q ^ESCAPEMENT_ && echo task || echo cron
* * * * * echo $(date +\%s) $(eval "$SIDE") plain >> PLACE/plain
@reboot true
SHELL=/bin/bash
PATH=/nowhere:/usr/bin:/bin
*/1 * * * *  echo $(date +\%s) $(eval "$SIDE") ${BASH:+bash} $(cat) >> PLACE/input%100\%%sure
@yearly /bin/true
"""
TEXTS = {"plain": "plain", "input": "bash 100% sure"}


def require(condition: object, message: str) -> None:
    if not condition:
        raise SystemExit(message)


def run(*command: str, text: str = "") -> str:
    done = subprocess.run(command, input=text, capture_output=True, text=True, check=False)
    require(done.returncode == 0, f"{command} failed:\n{done.stdout}\n{done.stderr}")
    return done.stdout


def wait_for(what: str, condition: Callable[[], bool]) -> None:
    deadline = time.monotonic() + 150
    while not condition():
        require(time.monotonic() < deadline, f"timed out waiting for {what}")
        time.sleep(0.2)


def hide_crontabs() -> None:
    for directory in ("/var/spool", "/run", "/etc/cron.d"):
        if os.path.isdir(directory):
            run("mount", "--types", "tmpfs", "tmpfs", directory)
    if os.path.exists("/etc/crontab"):
        run("mount", "--bind", "/dev/null", "/etc/crontab")
    os.makedirs("/var/spool/cron/crontabs")


def effects(log: pathlib.Path) -> list[tuple[int, str]]:
    """The minute and the text of each start."""
    lines = log.read_text().splitlines() if log.exists() else []
    return [(int(at) // 60 * 60, text) for at, text in (line.split(" ", 1) for line in lines)]


def check(place: pathlib.Path, client: list[str], first: int) -> None:
    """`first` is the first minute in which cron runs."""

    def hand_over(option: str, at: int) -> None:
        instant = datetime.datetime.fromtimestamp(at, datetime.UTC).isoformat()
        options = ["--timezone", "Asia/Kolkata", "--apply", option, instant]
        command = [*client, "import", "crontab", "-", *options]
        done = subprocess.run(command, input=run("crontab", "-l"), capture_output=True, text=True, check=False)
        require(done.returncode == 0 and "no-occurrence" not in done.stderr, f"{option} printed:\n{done.stderr}")
        crontab = done.stdout
        require(crontab.count("exit 0") == 3 and "\n@reboot true\n" in crontab, f"wrong guards:\n{crontab}")
        run("crontab", "-", text=crontab)

    def task_ids() -> list[str]:
        return sorted(task["id"] for task in json.loads(run(*client, "task", "list", "-o", "json"))["items"])

    def has_run(minute: int) -> Callable[[], bool]:
        return lambda: all(any(at >= minute for at, _ in effects(place / job)) for job in TEXTS)

    hand_over("--start-at", first + 60)
    created = task_ids()
    wait_for("the tasks", has_run(first + 60))
    hand_over("--end-at", first + 120)
    wait_for("cron", has_run(first + 120))
    hand_over("--start-at", first + 180)
    wait_for("the tasks again", has_run(first + 180))
    # Cron starts its jobs a second or two into the minute, so a double would come later.
    time.sleep(5)

    require(len(created) == 3 and task_ids() == created, f"the tasks changed from {created} to {task_ids()}")
    for job, text in TEXTS.items():
        expected = [(first + 60 * n, f"{side} {text}") for n, side in enumerate(("cron", "task", "cron", "task"))]
        require(effects(place / job) == expected, f"{job}: expected {expected}, found {effects(place / job)}")
    print("each of four minutes had exactly one effect")


def free_port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as server:
        return int(server.getsockname()[1])


def main() -> None:
    if IN_NAMESPACE not in os.environ:
        os.environ[IN_NAMESPACE] = "1"
        os.execvp("unshare", ["unshare", "--mount", "--propagation", "private", sys.executable, *sys.argv])
    hide_crontabs()

    binary = os.path.abspath(sys.argv[1])
    address = f"127.0.0.1:{sys.argv[2] if len(sys.argv) > 2 else free_port()}"
    with tempfile.TemporaryDirectory() as directory:
        place = pathlib.Path(directory)
        client = [binary, "--address", f"http://{address}", "--token-file", f"{place}/data/admin.token"]
        start = [binary, "dev", "--listen", address, "--data", f"{place}/data"]
        processes = [subprocess.Popen(start, cwd=place, stdout=subprocess.DEVNULL)]
        try:
            wait_for("the node", lambda: subprocess.run([*client, "task", "list"], capture_output=True).returncode == 0)
            run("crontab", "-", text=CRONTAB.replace("PLACE", directory))
            # Near the start of a minute, it would be unclear whether cron still runs it.
            wait_for("the middle of a minute", lambda: 1 < time.time() % 60 < 55)
            first = int(time.time()) // 60 * 60 + 60
            # Cron passes its own environment on, by which the jobs recognize their scheduler.
            processes.append(subprocess.Popen(["cron", "-f"], env={"PATH": os.environ["PATH"]}))
            check(place, client, first)
        finally:
            for process in processes:
                process.terminate()
                process.wait()


if __name__ == "__main__":
    main()
