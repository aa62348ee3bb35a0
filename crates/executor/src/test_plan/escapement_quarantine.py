"""Makes pytest leave out the quarantined cases, or run only those.

`--deselect` and `-k` cannot do that, because they also match `test_pay_later` for `test_pay`.
"""

from __future__ import annotations

import configparser
import json
import shlex
import sys
from pathlib import Path
from typing import Any

NO_TESTS_COLLECTED = 5


def pytest_addoption(parser: Any, pluginmanager: Any) -> None:
    parser.addoption("--only-quarantined", action="store_true", help="run only the quarantined cases")

    # The option that finds this file has replaced the project's own `pythonpath`. This is the only hook that runs
    # before installed plugins are imported, and those may need it: pytest-django imports the settings.
    file = pluginmanager.get_plugin("pytestconfig").inipath
    if file is not None:
        sys.path[:0] = [str(file.parent / directory) for directory in configured_paths(file)]


def configured_paths(file: Path) -> list[str]:
    text = file.read_text(encoding="utf-8")
    if file.suffix == ".toml":
        document = __import__("tomllib" if sys.version_info >= (3, 11) else "tomli").loads(text)
        table = document.get("pytest") or document.get("tool", {}).get("pytest", {})
        paths = table.get("ini_options", table).get("pythonpath", [])
    else:
        settings = configparser.ConfigParser(interpolation=None, strict=False)
        settings.read_string(text)
        paths = settings.get("tool:pytest" if file.suffix == ".cfg" else "pytest", "pythonpath", fallback="")
    return shlex.split(paths) if isinstance(paths, str) else list(paths)


def reported_name(node_id: str, prefix: str | None) -> str:
    path, bracket, parameters = node_id.partition("[")
    file, *classes, function = path.split("::") if "::" in path else (path, "")
    module = file[: -len(".py")] if file.endswith(".py") else file
    owner = ".".join(filter(None, [prefix, module.replace("/", "."), *classes]))
    return f"{owner}::{function}{bracket}{parameters}"


def pytest_collection_modifyitems(config: Any, items: list[Any]) -> None:
    quarantined = set(json.loads(Path(__file__).with_suffix(".json").read_text(encoding="utf-8")))
    # A report with a name of its own puts that before each case.
    quarantined.update([name.partition(" > ")[2] for name in quarantined])
    prefix = config.getoption("junitprefix", None)

    kept: list[Any] = []
    dropped: list[Any] = []
    for item in items:
        is_quarantined = reported_name(item.nodeid, prefix) in quarantined
        (kept if is_quarantined == config.getoption("only_quarantined") else dropped).append(item)
    config.hook.pytest_deselected(items=dropped)
    config.has_only_quarantined_cases = bool(dropped) and not kept
    items[:] = kept


def pytest_sessionfinish(session: Any) -> None:
    config = session.config
    may_be_empty = config.getoption("only_quarantined") or getattr(config, "has_only_quarantined_cases", False)
    if may_be_empty and session.exitstatus == NO_TESTS_COLLECTED:
        session.exitstatus = 0
