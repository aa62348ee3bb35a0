"""Compares expressions with Google's CEL library, on seeded random expressions and payloads.

    compare.py BINARY [SEED [EXPRESSIONS]]

Each expression and its negation are the filters of two tasks, so an event starts the first if it is true, the second if
it is false, and neither on an error. The generator avoids the differences that docs/reference/expressions.md lists.
Needs the packages in requirements.txt.
"""

import collections
import json
import pathlib
import random
import sys
import tempfile
from typing import Any

from cel_expr_python import cel  # type: ignore[import-not-found, import-untyped, unused-ignore]

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parent.parent / "released"))
import released  # type: ignore[import-not-found]  # noqa: E402

EVENTS = 8
# A response lists at most 20 executions.
EXPRESSIONS_PER_EVENT_NAME = 20
SCALARS: dict[str, list[Any]] = {
    "number": [0, 1, -1, 2, 10, 1.0, 0.5, -0.25, -2.5, 1e3, 1e-7, 999, 2**53],
    "text": ["", "a", "ab", "b", "B", "a b", "ä", "\uff5e", "\U0001f600", "it's", 'a"\\\n'],
    "flag": [True, False],
}


def draw_payload(rng: random.Random) -> dict[str, Any]:
    """Each field has its own type or is missing. Only `maybe` can be null."""
    payload: dict[str, Any] = {}
    for kind, values in SCALARS.items():
        payload[kind] = rng.choice(values)
        payload[f"{kind}s"] = rng.choices(values, k=rng.randint(0, 3))
    payload["a-b"] = {kind: rng.choice(values) for kind, values in SCALARS.items() if rng.random() < 0.7}
    payload["maybe"] = rng.choice([None, "a", 1, [], {}])
    return {name: value for name, value in payload.items() if rng.random() < 0.9}


def literal(rng: random.Random, kind: str) -> str:
    value = rng.choice(SCALARS[kind])
    # CEL has no surrogate pairs.
    text = json.dumps(value, ensure_ascii=value == "ä" and rng.random() < 0.5)
    return "'" + text[1:-1].replace("'", "\\'") + "'" if kind == "text" and rng.random() < 0.5 else text


def path(rng: random.Random, kind: str) -> str:
    return "event.payload" + rng.choice([f".{kind}", f"['{kind}']", f".{kind}s[{rng.randrange(2)}]", f"['a-b'].{kind}"])


def operand(rng: random.Random, kind: str) -> str:
    return path(rng, kind) if rng.random() < 0.6 else literal(rng, kind)


def relation(rng: random.Random) -> str:
    kind = rng.choice(["number", "text"])
    left = operand(rng, kind)
    right = operand(rng, kind)
    order = rng.choice(["<", "<=", ">", ">="])
    equality = rng.choice(["==", "!="])
    function = rng.choice(["startsWith", "endsWith", "contains"])
    elements = ", ".join(literal(rng, kind) for _ in range(rng.randint(0, 4)))
    parent = rng.choice(["event.payload", "event.payload['a-b']"])
    mistyped = [
        f"{path(rng, 'number')} {order} {operand(rng, 'text')}",
        f"{path(rng, 'number')}.{function}('a')",
        f"'a' in {path(rng, 'text')}",
        f"has({path(rng, kind)}.a)",
        f"event.payload.{kind}s['0'] {equality} null",
        f"(true && {path(rng, kind)})",
    ]
    return rng.choice(
        [
            f"{left} {order} {right}",
            f"{left}{order}{right} {equality} {operand(rng, 'flag')}",
            f"{left} {equality} {right}",
            f"{left} in [{elements}]",
            f"{left} in event.payload.{kind}s",
            f"'{kind}' in event.payload['a-b']",
            f"event.payload.{kind}s {equality} [{elements}]",
            f"event.payload.maybe {equality} null",
            f"{operand(rng, 'text')}.{function}({operand(rng, 'text')})",
            rng.choice(["", "!"]) + f"has({parent}.{kind})",
            rng.choice(["", "!", "!!"]) + operand(rng, "flag"),
            rng.choice(mistyped),
        ]
    )


def condition(rng: random.Random, depth: int) -> str:
    if depth == 0 or rng.random() < 0.3:
        return relation(rng)
    text = condition(rng, depth - 1) + rng.choice([" && ", " || ", "&&", "\n|| "]) + condition(rng, depth - 1)
    return rng.choice([text, text, f"({text})", f"!({text})"])


def reference_result(program: Any, payload: dict[str, Any]) -> bool | None:
    result = program.eval(data={"event": {"payload": payload}})
    return bool(result.value()) if result.type() == cel.Type.BOOL else None


def compare(api: Any, name: str, rng: random.Random, counts: collections.Counter[bool | None]) -> None:
    """Compares one group of expressions, and counts their results."""
    environment = cel.NewEnv(variables={"event": cel.Type.DYN})
    texts = [condition(rng, 3) for _ in range(EXPRESSIONS_PER_EVENT_NAME)]
    programs = [environment.compile(text, disable_check=True) for text in texts]

    listeners = {}
    for index, text in enumerate(texts):
        for holds, expression in [(True, text), (False, f"!({text})")]:
            trigger = {"type": "event", "name": name, "filter": expression}
            task = {"name": f"{name}-{index}-{holds}", "trigger": trigger, "action": released.NOOP, "overlap": "allow"}
            listeners[api.ask("POST", "/api/scheduled-tasks/", task)["id"]] = (index, holds)

    for _ in range(EVENTS):
        payload = draw_payload(rng)
        event = api.ask("POST", "/api/events/", {"name": name, "payload": payload})
        started = [api.ask("GET", f"/api/executions/{execution}")["task_id"] for execution in event["executions"]]
        results = dict(listeners[task] for task in started)
        if not event["complete"] or len(started) != len(results):
            raise SystemExit(f"an expression and its negation both matched, or some were not checked: {event}")

        for index, program in enumerate(programs):
            expected = reference_result(program, payload)
            if results.get(index) != expected:
                raise SystemExit(f"{texts[index]}\non {payload}\nis {results.get(index)}, but {expected} in CEL")
            counts[expected] += 1


def main(binary: str, seed: str = "1", expressions: str = "500") -> None:
    rng = random.Random(int(seed))
    counts: collections.Counter[bool | None] = collections.Counter()
    with tempfile.TemporaryDirectory() as made, released.Nodes(binary, pathlib.Path(made)) as nodes:
        api = released.one_node(nodes)
        for group in range(int(expressions) // EXPRESSIONS_PER_EVENT_NAME):
            compare(api, f"group-{group}", rng, counts)

    if len(counts) < 3:
        raise SystemExit(f"the expressions did not have every kind of result: {counts}")
    print(f"CEL agrees: {counts[True]} true, {counts[False]} false, {counts[None]} errors")


if __name__ == "__main__":
    if not 2 <= len(sys.argv) <= 4:
        sys.exit(__doc__)
    main(*sys.argv[1:])
