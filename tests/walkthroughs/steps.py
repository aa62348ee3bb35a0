#!/usr/bin/env python3
"""Runs the standard steps against real programs and servers, and checks their effects.

    steps.py BINARY [CHECK...]

The checks `mariadb`, `mysql` and `java` run only if they are named. The others need PostgreSQL, sqlite3, sshd,
nss_wrapper, git-lfs, Node.js, ShellCheck, and the packages of `requirements.txt`.
"""

import contextlib
import email
import email.policy
import json
import logging
import re
import shlex
import shutil
import socket
import ssl
import subprocess
import sys
import tempfile
import zipfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import yaml
from aiosmtpd.controller import Controller
from aiosmtpd.smtp import AuthResult, Envelope
from check import ROOT, Terminal, free_address, scratch_terminal
from git_server import git_server
from recipes import is_listening, ssh_server, wait_until, web_server

sys.path.append(str(ROOT / "sdk/python/tools"))
import postgres  # noqa: E402

# No client may read any of this as code.
HOSTILE = "o'h \"a\", \\n $(id) `id` :x; <&lt;>\t\nzwölf"


def put_secret(terminal: Terminal, name: str, value: str) -> None:
    (terminal.directory / "secret").write_text(value)
    terminal.check(f"escapement secret put {name} -f secret")


def apply(terminal: Terminal, **task: object) -> None:
    (terminal.directory / "job.json").write_text(json.dumps({"name": "job", **task}, default=str))
    terminal.check("escapement apply -f job.json")


def run(terminal: Terminal, expected: str = "… succeeded", options: str = "", **task: object) -> Any:
    """Runs a task, compares its output, and returns its result."""
    apply(terminal, **task)
    terminal.check(f"escapement task run job --follow {options}", expected)
    newest = json.loads(terminal.run("escapement execution list --task job --limit 1 -o json")[1])["items"][0]
    return json.loads(terminal.run(f"escapement execution show {newest['id']} -o json")[1])["result"]


def use(terminal: Terminal, step: str, expected: str = "… succeeded", **inputs: object) -> Any:
    return run(terminal, expected, "", **{"uses": step, "with": inputs})


def shellcheck(terminal: Terminal) -> None:
    for line in terminal.run("escapement steps")[1].splitlines():
        step = yaml.safe_load(terminal.run(f"escapement steps {line.split()[0]}")[1])
        # With its inputs declared, ShellCheck finds a misspelt one.
        inputs = " ".join(f"INPUT_{name.upper()}=''" for name in step["inputs"])
        (terminal.directory / "step.sh").write_text(f"export {inputs}\n{step['script']}")
        terminal.check("shellcheck --shell bash step.sh")


def check_database(terminal: Terminal, url: str, parameter: str) -> None:
    put_secret(terminal, "database", url)

    def sql(query: str, expected: str = "… succeeded", **inputs: object) -> Any:
        return use(terminal, "sql", expected, url="{{secrets.database}}", query=query, **inputs)

    sql("create table sales (item text, cents int)")
    insert = f"insert into sales values ({parameter}, 20), (null, 7);\n"
    sql(insert + "insert into missing values (1); insert into sales values ('late', 1)", "… missing … failed …",
        parameters={"item": "undone"})
    undone = {"item": "undone"}
    sql(insert + "select 1 as a; select 2 as b", "… more than one statement … failed …", parameters=undone)
    sql(insert + f"select '{'x' * 17_000}' as a", "… set csv … failed …", parameters=undone)
    sql(insert + "update sales set item = 'open", "… failed …", parameters=undone)
    sql(insert, "… failed …", parameters={"itme": "misspelt"})
    sql(insert, parameters={"item": HOSTILE})
    found = sql(f"select '' as a, 'NULL' as b from sales where item = {parameter}", parameters={"item": HOSTILE})
    assert found["rows"] == [{"a": "", "b": "NULL"}]

    select = "select item, cents from sales order by cents -- a comment"
    assert sql(select) == {"count": 2, "rows": [{"item": None, "cents": 7}, {"item": HOSTILE, "cents": 20}]}
    file = terminal.directory / "sales.csv"
    assert sql(select, csv=file) == {"count": 2}
    assert file.read_text().replace("\r", "") == 'item,cents\n,7\n"{}",20\n'.format(HOSTILE.replace('"', '""'))
    assert sql(select, json=file) == {"count": 2}
    assert json.loads(file.read_text()) == sql(select)

    sql("delete from sales; select * from missing", "… failed …", transaction=False)
    assert sql(select) == {"count": 0, "rows": []}


def postgresql(terminal: Terminal) -> None:
    with postgres.start() as directory:
        check_database(terminal, f"postgres://postgres@/postgres?host={directory}", ":'item'")


def sqlite(terminal: Terminal) -> None:
    url = f"sqlite:{terminal.directory}/shop.db"
    use(terminal, "sql", "… there is no database … failed …", url=url, query="pragma integrity_check")
    assert not (terminal.directory / "shop.db").exists()
    check_database(terminal, f"{url}?mode=rwc", ":item")
    assert use(terminal, "sql", "… succeeded", url=url, query="select * from sales")["count"] == 0


def check_mysql_server(terminal: Terminal, command: list[str], data: str) -> None:
    address = free_address()
    setup = Path(data, "setup.sql")
    setup.write_text("create database shop collate utf8mb4_unicode_ci;\n")
    options = [f"--socket={data}/socket", "--bind-address=127.0.0.1", f"--port={address.split(':')[1]}",
               f"--init-file={setup}"]
    with subprocess.Popen(command + options, stderr=subprocess.DEVNULL) as server:
        try:
            wait_until(command[0], lambda: is_listening(address))
            check_database(terminal, f"mysql://root@{address}/shop", "@item")
        finally:
            server.kill()


def mariadb(terminal: Terminal) -> None:
    with tempfile.TemporaryDirectory() as data:
        command = ["mariadbd", "--no-defaults", "--user=root", f"--datadir={data}", "--skip-grant-tables"]
        check_mysql_server(terminal, command, data)


def mysql(terminal: Terminal) -> None:
    """Oracle's server and client. The step would prefer `mariadb`, so that must not be on the PATH."""
    assert not shutil.which("mariadb")
    with tempfile.TemporaryDirectory() as data:
        command = ["mysqld", "--no-defaults", "--user=root", f"--datadir={data}", "--mysqlx=off"]
        subprocess.run([*command, "--initialize-insecure"], check=True, capture_output=True)
        check_mysql_server(terminal, command, data)


@contextlib.contextmanager
def ssh_host(terminal: Terminal) -> Iterator[tuple[Path, str]]:
    """Yields a server's home directory and URL, and stores the secrets `key`, `hosts` and their wrong counterparts."""
    with tempfile.TemporaryDirectory(prefix="escapement-sshd-") as directory:
        home = Path(directory)
        terminal.check(f"for key in host user; do ssh-keygen -q -t ed25519 -N '' -f {home}/$key; done")
        for prefix, own, other in [("", "user", "host"), ("wrong-", "host", "user")]:
            put_secret(terminal, f"{prefix}key", (home / own).read_text())
            put_secret(terminal, f"{prefix}hosts", "* " + (home / f"{other}.pub").read_text())
        terminal.check(f"git init -q {home}/shop && git -C {home}/shop commit -q --allow-empty -m first")
        with ssh_server(home) as address:
            yield home, f"ssh://deploy@{address}"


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


def ssh_login(url: str) -> dict[str, Any]:
    return {"host": url, "key": "{{secrets.key}}", "known_hosts": "{{secrets.hosts}}"}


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
        run(terminal, "… timed out … cleaned up … has left behind … succeeded", "", timeout="10s", kill_grace="6s",
            retry={"max_attempts": 2, "initial_delay": "100ms"},
            **{"uses": "ssh", "with": ssh_login(url) | {"script": script}})
        terminal.check(f"flock --nonblock {home}/lock true")


class Mailbox:
    """Accepts mail for everybody but `nobody`."""

    def __init__(self) -> None:
        self.envelopes: list[Envelope] = []

    async def handle_RCPT(self, _server: object, _session: object, envelope: Envelope, address: str, _: object) -> str:
        envelope.rcpt_tos.append(address)
        return "550 no such user" if address.startswith("nobody") else "250 OK"

    async def handle_DATA(self, _server: object, _session: object, envelope: Envelope) -> str:
        self.envelopes.append(envelope)
        return "250 OK"


def mail(terminal: Terminal) -> None:
    def authenticate(*arguments: Any) -> AuthResult:
        return AuthResult(success=tuple(arguments[-1]) == (b"ann", b"p@ss word"), handled=False)

    terminal.check("openssl req -x509 -newkey ed25519 -nodes -subj /CN=mail -keyout key -out cert")
    tls = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    tls.load_cert_chain(terminal.directory / "cert", terminal.directory / "key")
    # The server would log the refused handshake with a traceback.
    logging.disable()
    mailbox = Mailbox()
    address = free_address()
    server = Controller(mailbox, "127.0.0.1", int(address.split(":")[1]), server_hostname=socket.gethostname(),
                        authenticator=authenticate, auth_required=True, tls_context=tls)
    file = terminal.directory / "März.bin"
    file.write_bytes(bytes(range(256)))
    subject = "Verkäufe " * 9 + "\nBcc: eve@example.com"
    inputs: dict[str, Any] = {"server": "{{secrets.smtp}}", "from": "Jürgen <j@example.com>", "subject": subject,
                              "body": HOSTILE, "to": ["Doe, Jo <jo@example.com>"], "attachments": [file]}

    server.start()
    try:
        put_secret(terminal, "smtp", f"smtp://ann:p%40ss%20word@{address}")
        use(terminal, "mail", "… certificate … failed …", **inputs)
        put_secret(terminal, "smtp", f"smtp://ann:p%40ss%20word@{address}?tls=unverified")
        use(terminal, "mail", "… 550 … failed …", **inputs, cc=["nobody@example.com"])
        use(terminal, "mail", **inputs, cc=["al@example.com"])
    finally:
        server.stop()

    address = free_address()
    plain = Controller(Mailbox(), "127.0.0.1", int(address.split(":")[1]), authenticator=authenticate,
                       auth_required=True, auth_require_tls=False)
    plain.start()
    try:
        for query in ("", "?tls=opportunistic"):
            put_secret(terminal, "smtp", f"smtp://ann:p%40ss%20word@{address}{query}")
            use(terminal, "mail", "… does not offer STARTTLS … failed …", **inputs)
        put_secret(terminal, "smtp", f"smtp://ann:p%40ss%20word@{address}?tls=off")
        use(terminal, "mail", **inputs)
    finally:
        plain.stop()

    (envelope,) = mailbox.envelopes
    assert envelope.rcpt_tos == ["jo@example.com", "al@example.com"]
    message = email.message_from_bytes(envelope.original_content or b"", policy=email.policy.default)
    assert (message["Subject"], message["From"]) == (subject.replace("\n", " "), "Jürgen <j@example.com>")
    body, attachment = message.iter_parts()
    assert body.get_content() == HOSTILE + "\n"
    assert (attachment.get_filename(), attachment.get_content()) == (file.name, file.read_bytes())


def python(terminal: Terminal) -> None:
    with zipfile.ZipFile(terminal.directory / "prices-1-py3-none-any.whl", "w") as wheel:
        wheel.writestr("prices.py", "TEA = 42")
        wheel.writestr("prices-1.dist-info/METADATA", "Metadata-Version: 2.1\nName: prices\nVersion: 1\n")
        wheel.writestr("prices-1.dist-info/WHEEL", "Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-any\n")
        wheel.writestr("prices-1.dist-info/RECORD", "")

    # The step must not install with this uv, which stands for one that would ask the public index.
    (terminal.directory / "uv").write_text('#!/bin/sh\n[ "$1" = venv ] && python3 -m venv --without-pip .venv\n')
    terminal.check("mkdir -p index/prices tools && mv *.whl index/prices && chmod +x uv && mv uv tools")
    (terminal.directory / "index/prices/index.html").write_text('<a href="prices-1-py3-none-any.whl">prices</a>')
    index = (terminal.directory / "index").as_uri()
    steps = [{"name": "install", "uses": "python", "with": {"packages": ["prices"]}},
             {"name": "write", "script": "echo 'CUPS = 2' > local.py"},
             {"name": "use", "script": "#!/usr/bin/env python3\nimport local, prices\nprint(local.CUPS * prices.TEA)"}]

    def install(expected: str, path: list[str], **env: str) -> None:
        run(terminal, expected, workspace=True, path=[".venv/bin", *path], steps=steps,
            env=env | {"PIP_CONFIG_FILE": "/dev/null"})

    with_uv = [f"{terminal.directory}/tools"]
    install("… [use] 84 … succeeded", with_uv, PIP_INDEX_URL=index)
    install("… [use] 84 … succeeded", [], UV_DEFAULT_INDEX=index)
    install("… differ … failed …", with_uv, PIP_INDEX_URL=index, UV_INDEX_URL=f"{index}/other")
    install("… pip cannot follow UV_INDEX; … failed …", with_uv, PIP_INDEX_URL=index, UV_INDEX=index)


def node(terminal: Terminal) -> None:
    files = ("mkdir -p node_modules/prices; echo 'exports.tea = 42' > node_modules/prices/index.js\n"
             "echo 'exports.cups = 2' > local.js")
    script = "console.log(require('./local').cups * require('prices').tea)"
    steps = [{"name": "write", "script": files}, {"name": "use", "interpreter": "node", "script": script}]
    run(terminal, "… [use] 84 … succeeded", workspace=True, steps=steps)


def own_step(terminal: Terminal) -> None:
    page = (ROOT / "docs/guides/reusable-steps.md").read_text()
    _, step, task = re.findall(r"^```yaml\n(.*?)^```", page, re.M | re.S)
    (terminal.directory / "jobs/steps").mkdir(parents=True)
    (terminal.directory / "jobs/steps/announce.yaml").write_text(step)
    (terminal.directory / "jobs/greet.yaml").write_text(task)

    with web_server() as (url, requests):
        put_secret(terminal, "chat", url)
        terminal.check("escapement apply -f jobs && escapement task run greet --wait")
    assert json.loads(requests[0].body) == {"text": "greet has run"}
    terminal.check("escapement export", "… uses: ./steps/announce.yaml … with: …")

    (terminal.directory / "jobs/steps/announce.yaml").write_text(step + "  echo sent\n")
    terminal.check("escapement apply -f jobs", "… a newer version of the step …")


def checkout(terminal: Terminal) -> None:
    terminal.check("""(set -e; mkdir served; cd served; git init -q fonts.git; git init -q site.git; cd fonts.git
        git lfs install --local; git lfs track '*.ttf'; head -c 5000 /dev/zero > a.ttf; git add .; git commit -qm font
        cd ../site.git; git lfs install --local; git lfs track '*.wav'; head -c 7000 /dev/zero > b.wav
        git -c protocol.file.allow=always submodule -q add "$PWD/../fonts.git" fonts
        git config -f .gitmodules submodule.fonts.url ../fonts.git; git add .; git commit -qm site)""")
    put_secret(terminal, "git", "letmein")

    with git_server(terminal.directory / "served", "letmein") as url:
        # Without `.git`, the server redirects as GitLab does.
        workspace = {"git": f"{url}/site", "token": "{{secrets.git}}"}
        run(terminal, "… submodules are empty … 129 b.wav … succeeded", workspace=workspace | {"lfs": False},
            script="wc -c b.wav")
        workspace["git"] += ".git"
        run(terminal, "… 7000 b.wav … 5000 fonts/a.ttf … succeeded", script="wc -c b.wav fonts/a.ttf",
            workspace=workspace | {"submodules": True})


def run_in_sandbox(terminal: Terminal, script: str) -> None:
    """Runs a script on a node of its own, with the shipped sandbox and a long path."""
    sandbox = re.findall(r"^sandbox = .*", (ROOT / "cluster.toml").read_text(), re.M)[0]
    with scratch_terminal((terminal.directory / "bin/escapement").resolve()) as confined:
        (confined.directory / "dev.toml").write_text(f'[execution]\n{sandbox}\npath = ["/usr/bin"]\n')
        confined.check(f"mkdir {'long' * 20} && cd long* && ln -s ../job.json")
        confined.check("escapement dev --config ../dev.toml > node.log 2>&1 &")
        run(confined, script=script)
        confined.check("kill $(jobs -p); wait")


def sandbox(terminal: Terminal) -> None:
    pool = "import multiprocessing as m\nwith m.Manager(), m.Pool(1) as pool: assert pool.map(abs, [-1]) == [1]"
    run_in_sandbox(terminal, f"ssh-agent true\npython3 -c {shlex.quote(pool)}")


def java(terminal: Terminal) -> None:
    main = 'public static void main(String[] a) throws Exception { java.io.File.createTempFile("abc", null); }'
    run_in_sandbox(terminal, f"echo 'class A {{ {main} }}' > A.java\njava A.java")


CHECKS = [shellcheck, postgresql, sqlite, ssh, ssh_values, ssh_processes, mail, python, node, own_step, checkout,
          sandbox]


def main() -> None:
    named = {check.__name__: check for check in [*CHECKS, mariadb, mysql, java]}
    with scratch_terminal(Path(sys.argv[1]).resolve()) as terminal:
        terminal.check("export GIT_{AUTHOR,COMMITTER}_{NAME,EMAIL}=test")
        terminal.check("escapement dev > node.log 2>&1 &")
        for check in [named[name] for name in sys.argv[2:]] or CHECKS:
            check(terminal)
            print(f"{check.__name__}: passed")
        terminal.check("kill $(jobs -p); wait")


if __name__ == "__main__":
    main()
