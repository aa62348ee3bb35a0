"""Times the main calls of both SDKs, with the programs `sdk_calls.py` and `sdk_calls.mjs`."""

import json
import os
import shutil
import subprocess
from pathlib import Path

from jobs import install
from node import Failure
from runner import Sample
from subjects import Site

PROGRAMS = {"Python SDK": ("python/bin/python", "sdk_calls.py"), "TypeScript SDK": ("node", "sdk_calls.mjs")}


def time_sdks(site: Site, installed: Path, repeats: int) -> dict[str, list[Sample]]:
    """Each program prints the name, the milliseconds and the bytes of every call, as a line of JSON."""
    if not (installed / "python").exists():
        shutil.rmtree(installed, ignore_errors=True)
        installed.mkdir()
        install(installed, [], ["./sdk/python"])

    samples: dict[str, list[Sample]] = {}
    connection = {"ESCAPEMENT_ADDRESS": f"http://{site.node.member.api}", "ESCAPEMENT_TOKEN": site.node.token}
    for sdk, (interpreter, program) in PROGRAMS.items():
        shutil.copy(Path(__file__).with_name(program), installed)
        command = [interpreter, program, str(site.size // 10), str(repeats)]
        done = subprocess.run(command, cwd=installed, env=os.environ | connection, capture_output=True, text=True)
        if done.returncode:
            raise Failure(f"{sdk}: {done.stderr[-1000:]}")
        for name, ms, size in map(json.loads, done.stdout.splitlines()):
            samples.setdefault(f"{sdk}: {name}", []).append(Sample(ms, size))
    return samples
