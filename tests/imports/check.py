#!/usr/bin/env python3
"""Imports the cron files and systemd timers of real Debian packages.

    check.py BINARY

The packages are downloaded and unpacked into a temporary directory. Nothing in them is installed or run: the node only
receives dry runs. Needs apt-get with current package lists, and dpkg-deb.
"""

import json
import os
import pathlib
import re
import subprocess
import sys
import tempfile
from typing import Any

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parent.parent / "released"))
import released

Task = dict[str, Any]

PACKAGES = ["anacron", "cron-daemon-common", "e2fsprogs", "logrotate", "php-common", "sysstat"]
USELESS_NAME = re.compile(r"(cd|command|env|find|flock|if|ionice|job|nice|perl|php|python3?|run-parts|sh|test)(-\d+)?")
ZONE = "Europe/Berlin"


def require(condition: object, message: str) -> None:
    if not condition:
        raise SystemExit(message)


def run(
    *command: str | pathlib.Path, cwd: pathlib.Path | None = None, text: str = ""
) -> subprocess.CompletedProcess[str]:
    done = subprocess.run(command, cwd=cwd, input=text, capture_output=True, text=True, check=False)
    require(done.returncode == 0, f"{command[0]} failed:\n{done.stdout[-3000:]}\n{done.stderr[-3000:]}")
    return done


def unpack(place: pathlib.Path) -> pathlib.Path:
    run("apt-get", "download", "-qq", *PACKAGES, cwd=place)
    root = place / "root"
    for package in place.glob("*.deb"):
        run("dpkg-deb", "--extract", package, root)
    return root


def convert(binary: str, kind: str, *paths: pathlib.Path) -> tuple[list[Task], str]:
    """Returns the tasks and the notes of an import."""
    done = run(binary, "--output", "json", "import", kind, "--timezone", ZONE, *paths)
    tasks: list[Task] = json.loads(done.stdout)["tasks"]
    useless = [task["name"] for task in tasks if USELESS_NAME.fullmatch(task["name"])]
    require(not useless, f"these names do not say what the job does: {useless}")
    return tasks, done.stderr


def command_of(task: Task) -> str:
    action = task["action"]
    return action.get("shell") or " ".join([action["program"], *action.get("args", [])])


def named(tasks: list[Task], name: str) -> Task:
    found = [task for task in tasks if task["name"] == name]
    require(found, f"there is no task `{name}` among {[task['name'] for task in tasks]}")
    return found[0]


def check_drop_ins(binary: str, root: pathlib.Path) -> list[Task]:
    """Each entry in cron.d becomes a task with its schedule, user and command, or has a warning."""
    tasks, notes = convert(binary, "crontab", root / "etc/cron.d")
    found = {(task["trigger"]["expression"], task["action"]["user"], command_of(task)) for task in tasks}
    entries = 0
    for path in (root / "etc/cron.d").glob("[!.]*"):
        for number, line in enumerate(path.read_text().splitlines(), 1):
            if re.match(r"\s*[\d*]", line) and f"warning: {path}:{number}: " not in notes:
                *schedule, user, command = line.strip().split(None, 6)
                require(
                    (" ".join(schedule), user, command.replace("\\%", "%")) in found,
                    f"{path}:{number} is lost or changed",
                )
                entries += 1
    require(entries >= 4, f"only {entries} entries of cron.d were imported:\n{notes}")
    require(
        "/usr/lib/php/sessionclean" in command_of(named(tasks, "php-sessionclean")),
        "php-sessionclean runs something else",
    )
    return tasks


def check_scripts(binary: str, root: pathlib.Path) -> list[Task]:
    """The scripts in cron.daily replace the run-parts lines and take their schedule."""
    tasks, _ = convert(binary, "crontab", root / "etc/crontab", root / "etc/cron.daily")
    line = re.search(r"^(\d+)\s+(\d+)\s.*/etc/cron.daily", (root / "etc/crontab").read_text(), re.MULTILINE)
    rotation = named(tasks, "logrotate-daily")
    require(line and rotation["trigger"]["expression"] == f"{line[1]} {line[2]} * * *", f"wrong schedule: {rotation}")

    tasks, _ = convert(binary, "crontab", root / "etc")
    rotation = named(tasks, "logrotate-daily")
    require(command_of(rotation) == "/etc/cron.daily/logrotate", f"wrong command: {rotation}")
    require(rotation["misfire"]["policy"] == "run_latest", f"anacron's line was not used: {rotation}")
    twice = [task["name"] for task in tasks if re.search(r"run-parts.*cron\.daily", command_of(task))]
    require(not twice, f"{twice} would run the scripts a second time")
    return tasks


def check_timers(binary: str, root: pathlib.Path) -> list[Task]:
    """Each timer becomes a task, or has a warning."""
    timers = sorted(root.glob("**/systemd/system/*.timer"))
    tasks, notes = convert(binary, "systemd", *sorted({timer.parent for timer in timers}))
    for timer in timers:
        is_imported = any(task["name"].startswith(timer.stem) for task in tasks)
        require(is_imported or re.search(rf"warning: \S*{re.escape(timer.stem)}\.", notes), f"{timer.name} is lost")
    rotation = named(tasks, "logrotate")
    require("/usr/sbin/logrotate" in command_of(rotation), f"wrong command: {rotation}")
    require(rotation["trigger"]["expression"] in ("0 0 * * *", "0 0 0 * * *", "@daily"), f"wrong schedule: {rotation}")
    return tasks


def check_accepted(binary: str, place: pathlib.Path, imports: dict[str, list[Task]]) -> None:
    actions = [task["action"] for tasks in imports.values() for task in tasks]
    programs = {action.get("program", "/bin/sh") for action in actions}
    os.environ["ESCAPEMENT__EXECUTION__PROCESS_ALLOW"] = json.dumps(sorted(programs))
    if os.geteuid() == 0:
        os.environ["ESCAPEMENT__EXECUTION__PROCESS_USERS"] = '{ acme = ["root"] }'
    else:
        # Only a node that runs as root accepts tasks with a user.
        for action in actions:
            action.pop("user", None)
    with released.Nodes(binary, place) as nodes:
        api = released.one_node(nodes)
        connection = ["--address", f"127.0.0.1:{api.port}", "--token", api.token]
        for source, tasks in imports.items():
            run(binary, *connection, "apply", "--dry-run", "--file", "-", text=json.dumps({"tasks": tasks}))
            print(f"{source}: the node accepts {len(tasks)} tasks")


def main(binary: str) -> None:
    with tempfile.TemporaryDirectory() as directory:
        place = pathlib.Path(directory)
        root = unpack(place)
        imports = {
            "cron.d": check_drop_ins(binary, root),
            "all of cron's files": check_scripts(binary, root),
            "timers": check_timers(binary, root),
        }
        check_accepted(binary, place, imports)


if __name__ == "__main__":
    if len(sys.argv) != 2:
        raise SystemExit(__doc__)
    main(os.path.abspath(sys.argv[1]))
