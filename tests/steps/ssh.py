"""The `ssh` step, and checkouts over SSH, against OpenSSH."""

import contextlib
import json
import socket
import threading
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

from .harness import HOSTILE, Terminal, apply, run, ssh_host, ssh_login, use, wait_until


def ssh(terminal: Terminal) -> None:
    with ssh_host(terminal) as (home, url):
        login = ssh_login(url)
        content = bytes(range(256)) * 4_000
        (terminal.directory / "upload.bin").write_bytes(content)
        (terminal.directory / "password").write_text(HOSTILE)
        inputs = {"env": {"PASSWORD": "{{parameters.password}}"}, "files": ["{{parameters.settings}}"],
                  "script": 'cp upload.bin ~/settings; cmp upload.bin "$PARAM_SETTINGS"\n'
                            'printf %s "$PASSWORD" > ~/password; exit 3'}
        parameters = {"settings": {"type": "file"}, "password": {"type": "string", "secret": True}}
        run(terminal, "… failed: exit code 3", "--param settings=upload.bin --secret-param password=password",
            **{"parameters": parameters, "uses": "ssh", "with": login | inputs})
        assert (home / "settings").read_bytes() == content
        assert (home / "password").read_text() == HOSTILE

        use(terminal, "ssh", "… has refused the key …", **login | {"key": "{{secrets.wrong-key}}"}, script="true")
        use(terminal, "ssh", "… is unknown or has changed …", **login | {"known_hosts": "{{secrets.wrong-hosts}}"},
            script="true")

        apply(terminal, **{"uses": "ssh", "with": login | {"script": "sleep 300 & echo $! > ~/pid; wait"}})
        started = json.loads(terminal.run("escapement task run job -o json")[1])
        wait_until("the remote command", lambda: (home / "pid").exists() and (home / "pid").read_text())
        terminal.check(f"escapement execution cancel {started['id']}")
        command_line = Path(f"/proc/{int((home / 'pid').read_text())}/cmdline")
        wait_until("its end", lambda: not (command_line.exists() and command_line.read_text()))
        terminal.check("escapement execution list --task job --limit 1", "… cancelled …")

        checkout = {"git": f"{url}{home}/shop", "ssh_key": login["key"], "known_hosts": login["known_hosts"]}
        run(terminal, "… first … succeeded", workspace=checkout, script="git fetch -q && git log --format=%s")
        run(terminal, "… refused `workspace.ssh_key` …", workspace=checkout | {"ssh_key": "{{secrets.wrong-key}}"},
            script="true")
        run(terminal, "… not in `workspace.known_hosts` …", script="true",
            workspace=checkout | {"known_hosts": "{{secrets.wrong-hosts}}"})


def ssh_values(terminal: Terminal) -> None:
    with ssh_host(terminal) as (home, url):
        (terminal.directory / "password").write_text(HOSTILE)
        script = ('echo "in $PWD: $PARAM_TEAM $status $BOTH ${ESCAPEMENT_RUN_DATE//[0-9]/0} ${INPUT_KEY-no key}"\n'
                  'printf %s "$PARAM_PASSWORD" > ../password; cat /proc/[0-9]*/cmdline > ../commands || true')
        parameters = {"team": {"default": "sales"}, "password": {"type": "string", "secret": True}}
        inputs = ssh_login(url) | {"script": script, "env": {"BOTH": "inner"}}
        task: dict[str, Any] = {"parameters": parameters, "env": {"status": "shared", "BOTH": "outer"},
                                "steps": [{"name": "remote", "uses": "ssh", "with": inputs}]}
        run(terminal, f"… in {home}/shop: sales shared inner 0000-00-00 no key … succeeded",
            "--secret-param password=password", directory="~/shop", **task)
        assert (home / "password").read_text() == HOSTILE
        assert "zwölf".encode() not in (home / "commands").read_bytes()
        run(terminal, "… cannot enter the directory /missing … failed …", "--secret-param password=password",
            directory="/missing", **task)

        run(terminal, "… or an empty part … failed …", "--secret-param password=password --param team=",
            directory="~/{{parameters.team}}", **task)

        use(terminal, "ssh", f"… {home}/shop … succeeded", **ssh_login(url), script="pwd", directory="~/shop/")
        use(terminal, "ssh", "… failed: exit code 255", **ssh_login(url), script="exit 255")

        key = home / "user.pub"
        key.write_text('restrict,command="echo forced: $SSH_ORIGINAL_COMMAND" ' + key.read_text())
        use(terminal, "ssh", "… forced: backup 'a b' … succeeded", **ssh_login(url), command="backup 'a b'")
        use(terminal, "ssh", "… use the input command … failed …", **ssh_login(url), script="true")


def ssh_processes(terminal: Terminal) -> None:
    with ssh_host(terminal) as (home, url):
        # Each process inherits the lock, so the next script gets it only if all of them have ended.
        lock = "exec 9> ~/lock; flock --nonblock 9\n"
        script = lock + ("if [ $ESCAPEMENT_ATTEMPT = 2 ]; then cat ~/cleaned; setsid sleep 300 & exit; fi\n"
                         "trap 'echo cleaned up > ~/cleaned' EXIT\n"
                         "timeout 300 sh -c 'trap \"\" TERM; sleep 300' & wait")
        run(terminal, "… timed out … cleaned up … has left behind … succeeded", "", timeout="10s", kill_grace="36s",
            retry={"max_attempts": 2, "initial_delay": "100ms"},
            **{"uses": "ssh", "with": ssh_login(url) | {"script": script}})
        terminal.check(f"flock --nonblock {home}/lock true")


@contextlib.contextmanager
def failing_link(address: str, is_down: Callable[[], bool]) -> Iterator[str]:
    """Yields the address of a proxy whose first connection stays open, but carries nothing once `is_down`."""
    host, port = address.split(":")
    connections: list[socket.socket] = []

    def relay(source: socket.socket, target: socket.socket, can_fail: bool) -> None:
        with contextlib.suppress(OSError):
            while True:
                data = source.recv(65_536)
                if can_fail and is_down():
                    return
                if not data:
                    return target.shutdown(socket.SHUT_RDWR)
                target.sendall(data)

    def accept(listener: socket.socket) -> None:
        with contextlib.suppress(OSError):
            while True:
                ends = listener.accept()[0], socket.create_connection((host, int(port)))
                for pair in ends, ends[::-1]:
                    threading.Thread(target=relay, args=(*pair, not connections), daemon=True).start()
                connections.extend(ends)

    with socket.create_server(("127.0.0.1", 0)) as listener:
        threading.Thread(target=accept, args=[listener], daemon=True).start()
        yield f"127.0.0.1:{listener.getsockname()[1]}"
    for connection in connections:
        connection.close()


def ssh_silence(terminal: Terminal) -> None:
    """After a timeout on a silent connection, the retry gets the lock of the first attempt."""
    with ssh_host(terminal) as (home, url), failing_link(url.split("@")[1], (home / "down").exists) as address:
        script = "exec 9> ~/lock; flock --nonblock 9\nif [ $ESCAPEMENT_ATTEMPT = 1 ]; then touch ~/down; sleep 300; fi"
        inputs = ssh_login(f"ssh://deploy@{address}") | {"script": script}
        run(terminal, "… timed out … succeeded", "", timeout="10s", retry={"max_attempts": 2, "initial_delay": "100ms"},
            **{"uses": "ssh", "with": inputs})


CHECKS = [ssh, ssh_values, ssh_processes]
OPTIONAL_CHECKS = [ssh_silence]
