"""The `python` step, a user's own step, checkouts, and scripts in the shipped sandbox."""

import json
import re
import shlex
import zipfile

import yaml
from git_server import git_server

from .harness import ROOT, Terminal, put_secret, run, scratch_terminal, web_server


def shellcheck(terminal: Terminal) -> None:
    for line in terminal.run("escapement steps")[1].splitlines():
        step = yaml.safe_load(terminal.run(f"escapement steps {line.split()[0]}")[1])
        if "script" not in step:
            continue
        # With its inputs declared, ShellCheck finds a misspelt one.
        inputs = " ".join(f"INPUT_{name.upper()}=''" for name in step["inputs"])
        (terminal.directory / "step.sh").write_text(f"export {inputs}\n{step['script']}")
        terminal.check("shellcheck --shell bash step.sh")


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
    listed = terminal.directory / "listed.txt"
    listed.write_text("prices\n")
    steps = [{"name": "install", "uses": "python", "with": {"requirements": str(listed)}},
             {"name": "write", "script": "echo 'CUPS = 2' > local.py"},
             {"name": "use", "script": "#!/usr/bin/env python3\nimport local, prices\nprint(local.CUPS * prices.TEA)"}]

    def install(expected: str, path: list[str], **env: str) -> None:
        run(terminal, expected, workspace=True, path=[".venv/bin", *path], steps=steps,
            env={"PIP_CONFIG_FILE": "/dev/null", "UV_NO_CONFIG": "1"} | env)

    with_uv = [f"{terminal.directory}/tools"]
    install("… [use] 84 … succeeded", with_uv, PIP_INDEX_URL=index)
    install("… [use] 84 … succeeded", [], UV_DEFAULT_INDEX=index)
    install("… differ … failed …", with_uv, PIP_INDEX_URL=index, UV_INDEX_URL=f"{index}/other")
    install("… extra index, as in UV_INDEX; … failed …", with_uv, PIP_INDEX_URL=index, UV_INDEX=index)
    install("… extra index, as in PIP_EXTRA_INDEX_URL; … failed …", [], PIP_INDEX_URL=index, PIP_EXTRA_INDEX_URL=index)

    terminal.check("mkdir -p config/uv")
    (terminal.directory / "config/uv/uv.toml").write_text(f'[[index]]\nurl = "{index}"\n')
    configured = {"XDG_CONFIG_HOME": str(terminal.directory / "config"), "UV_NO_CONFIG": "0", "PIP_NO_INDEX": "1"}
    for path in [], with_uv:
        install("… pip cannot follow the index in …/uv/uv.toml; … failed …", path, **configured)

    (terminal.directory / "included.txt").write_text(f"--extra-index-url {index}\n")
    listed.write_text("-r included.txt\nprices\n")
    install("… extra index, as in …/listed.txt; … failed …", with_uv, PIP_INDEX_URL=index)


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


CHECKS = [shellcheck, python, node, own_step, checkout, sandbox]
OPTIONAL_CHECKS = [java]
