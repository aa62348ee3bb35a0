#!/usr/bin/env python3
"""Prints the public Rust API as source that stops compiling when a part of it is removed, changed or extended.

    rust_api.py [DIRECTORY] > tests/released/RELEASE/rust_api.in

Runs `cargo doc`, unless DIRECTORY holds the rustdoc JSON of the crates (format 57, with hidden items).
Items and paths with `#[doc(hidden)]` are internal and left out. An item of a hidden module counts if it is re-exported.
Each line uses one item as a program would. `tests/released_paths.rs` defines the functions and macros that they call.
"""

import json
import os
import re
import subprocess
import sys
import tempfile
import tomllib
from collections import defaultdict
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Any

Json = Any
Key = tuple[str, ...]  # The kind of an item, then the path of its definition, which may be private.

ROOT = Path(__file__).resolve().parents[2]
MANIFEST = tomllib.loads((ROOT / "Cargo.toml").read_text())
CRATES = ["escapement", *(name for name in MANIFEST["dependencies"] if name.startswith("escapement-"))]
# The test cannot name these crates, but others re-export some of their items.
INNER_CRATES = ["escapement-api", "escapement-dashboard"]
NAMEABLE = {"std", *(name.replace("-", "_") for name in MANIFEST["dependencies"] | MANIFEST["dev-dependencies"])}
FEATURES = {"oidc", "s3", "otlp"}
# Rustdoc gives the module that defines a foreign item. The first match rewrites it to a module that exports the item.
EXPORTS = {
    r"(?:core|alloc|std)::(sync::atomic|sync::mpsc|\w+).*": r"std::\1",
    r"(clap)_builder.*|(rand)_core": r"\1\2",
    r"(futures|serde)_core::(\w+)": r"\1::\2",
    r"(jsonwebtoken::errors|lettre::transport::smtp::client|tokio::sync::(?:mpsc|watch)).*": r"\1",
    r"tokio::runtime::task.*": "tokio::task",
    r"(tokio\w*::\w+).*": r"\1",
    r"rustls_pki_types": "rustls::pki_types",
    r"serde_json::raw": "serde_json::value",
    r"url": "reqwest",
    r"(\w+).*": r"\1",
}
# Unstable traits, and traits that programs do not rely on.
IGNORED_TRAITS = {"Drop", "Freeze", "RefUnwindSafe", "StructuralPartialEq", "TrivialClone", "UnsafeUnpin", "UnwindSafe"}
# Async functions whose futures are not `Send`, which rustdoc does not report.
NOT_SEND = re.compile(
    r"backup::restore(_shard|_with)?$|demo::fill$|^Node(_\d+)?::start(_with_lease|_after)?$|::lease_jobs$"
)
# Lines that cannot compile: one conflicts with a blanket implementation, and one lacks an implied lifetime bound.
OMITTED = re.compile(r"impl<This> CollectTree for |-> impl From<Option<&'a T>>")
# They have a further field only if the simulator, or the feature `otlp`, is part of the build.
VARYING = {"escapement_raft::Options", "escapement_telemetry::Tracing"}
KEYWORD = re.compile(r"^(as|do|for|if|in|match|ref|type|use|where)$")
INFERRED = re.compile(r"(?<![\w'])_\b")


def split(tagged: Json) -> tuple[str, Json]:
    """Returns the variant and the content of a serialized enum."""
    return (tagged, None) if isinstance(tagged, str) else next(iter(tagged.items()))


def features(item: Json) -> set[str]:
    return set(re.findall(r'(?<!Not\()NameValue { name: "feature", value: Some\("(\w+)"\)', str(item["attrs"])))


def is_hidden(item: Json) -> bool:
    return {"other": "#[doc(hidden)]"} in item["attrs"]


def gated(needs: Iterable[str]) -> str:
    return "".join(f'#[cfg(feature = "{feature}")] ' for feature in sorted(needs))


def angled(parts: list[str]) -> str:
    return f"<{', '.join(parts)}>" if parts else ""


class Recording:
    def __init__(self, directory: Path) -> None:
        files = [directory / f"{name.replace('-', '_')}.json" for name in CRATES + INNER_CRATES]
        self.crates = [json.loads(file.read_text()) for file in files]
        self.definitions: dict[Key, tuple[Json, Json]] = {}
        for crate in self.crates:
            self.crate = crate  # Item ids are local to a crate.
            for number, summary in crate["paths"].items():
                if summary["crate_id"] == 0 and number in crate["index"]:
                    self.definitions[self.key(number)] = crate, crate["index"][number]
        self.paths: dict[Key, dict[str, set[str]]] = defaultdict(dict)  # Public paths, and the features of each.
        self.bare: list[str] = []  # Only the paths of macros, re-exported variants and empty modules are checked.
        for crate in self.crates[: len(CRATES)]:
            root = crate["index"][str(crate["root"])]
            self.walk(crate, root, root["name"], set())
        self.names: dict[str, str] = {}  # The short name of each imported path.
        self.lines: list[str] = []
        self.unchecked: set[str] = set()
        self.needs: set[str] = set()  # The features that the current item needs.
        self.this = ""  # The type that `Self` stands for.

    def key(self, number: int | str) -> Key:
        summary = self.crate["paths"][str(number)]
        return summary["kind"], *summary["path"]

    def items(self, numbers: list[int | None]) -> list[Json]:
        found = (self.crate["index"].get(str(number)) for number in numbers)
        return [item for item in found if item and not is_hidden(item)]

    def walk(self, crate: Json, module: Json, prefix: str, inherited: set[str]) -> None:
        self.crate = crate
        if is_hidden(module):
            return
        if not module["inner"]["module"]["items"]:
            self.bare.append(prefix)
        for item in self.items(module["inner"]["module"]["items"]):
            self.crate = crate
            use, needs = item["inner"].get("use"), inherited | features(item)
            if item["visibility"] != "public" or needs - FEATURES:
                continue
            number = str((use or item)["id"])
            path = prefix if use and use["is_glob"] else f"{prefix}::{(use or item)['name']}"
            if number not in crate["paths"]:  # A private module behind a glob.
                self.walk(crate, crate["index"][number], path, needs)
            elif (key := self.key(number))[0] == "module":
                self.walk(*self.definitions[key], path, needs)
            elif key[0] in ("macro", "variant"):
                self.bare.append(path)
            elif not is_hidden(self.definitions[key][1]):
                self.paths[key][path] = needs

    def name(self, key: Key) -> str:
        """Imports a type or trait and returns its short name, or `_` if the test cannot name it."""
        if key in self.paths:
            # Prefer the defining crate and the current name to an alias.
            path = max(self.paths[key], key=lambda path: (path.startswith(f"{key[1]}::"), path.endswith(key[-1])))
            self.needs |= self.paths[key][path]
        else:
            module = "::".join(key[1:-1])
            export = next(match.expand(to) for rule, to in EXPORTS.items() if (match := re.fullmatch(rule, module)))
            path = f"{export}::{key[-1]}"
            if path.startswith("escapement") or path.split("::")[0] not in NAMEABLE:
                self.unchecked.add("::".join(key[1:]))
                return "_"
        if path not in self.names:
            last = path.rpartition("::")[2]
            namesakes = sum(other.endswith(f"::{last}") for other in self.names)
            self.names[path] = f"{last}_{namesakes + 1}" if namesakes else last
        return self.names[path]

    def path(self, path: Json, elided: str = "", more: tuple[str, ...] = ()) -> str:
        name = self.name(self.key(path["id"]))
        kind, args = split(path["args"] or "none")
        if name == "_":
            return name
        if kind == "parenthesized":
            output = f" -> {self.type(args['output'])}" if args["output"] else ""
            return f"{name}({', '.join(map(self.type, args['inputs']))}){output}"
        parts = [self.type(argument, elided) for argument in args["args"]] if args else []
        for constraint in args["constraints"] if args else []:
            kind, value = split(constraint["binding"])
            bound = f" = {self.type(value, elided)}" if kind == "equality" else f": {self.bounds(value, elided)}"
            parts.append(constraint["name"] + bound)
        return name + angled([*parts, *more])

    def bounds(self, bounds: list[Json], elided: str = "") -> str:
        parts = []
        for kind, bound in map(split, bounds):
            if kind == "trait_bound":
                binder = angled([parameter["name"] for parameter in bound["generic_params"]])
                modifier = "?" if bound.get("modifier") == "maybe" else ""
                parts.append((binder and f"for{binder} ") + modifier + self.path(bound["trait"], elided))
            elif kind == "use":
                parts.append(f"use<{', '.join(self.type(captured, elided) for captured in bound)}>")
            else:
                parts.append(self.type({"lifetime": bound}, elided))
        return " + ".join(part for part in parts if part != "_") or "Sized"

    def type(self, tagged: Json, elided: str = "") -> str:
        """Renders a type or a generic argument, with `elided` in place of elided lifetimes."""
        kind, inner = split(tagged or {"tuple": []})
        match kind:
            case "type":
                return self.type(inner, elided)
            case "const":
                # A number or a parameter. A named constant may be private.
                return str(inner["expr"]) if inner["expr"].isalnum() else "_"
            case "lifetime":
                return str(inner if inner not in (None, "'_") else elided or "'_")
            case "generic" | "primitive" | "param":
                return {"Self": self.this, "never": "!"}.get(inner, str(inner))
            case "resolved_path":
                return self.path(inner, elided)
            case "tuple":
                return f"({', '.join(self.type(part, elided) for part in inner)}{',' * (len(inner) == 1)})"
            case "slice":
                return f"[{self.type(inner, elided)}]"
            case "array":
                return f"[{self.type(inner['type'], elided)}; {inner['len']}]"
            case "impl_trait":
                return f"impl {self.bounds(inner, elided)}"
            case "dyn_trait":
                lifetime = [{"outlives": inner["lifetime"]}] if inner["lifetime"] else []
                return f"dyn {self.bounds([{'trait_bound': bound} for bound in inner['traits']] + lifetime, elided)}"
            case "borrowed_ref":
                lifetime_name = self.type({"lifetime": inner["lifetime"]}, elided)
                target = self.type(inner["type"], elided)
                target = f"({target})" if re.match(r"(dyn|impl) .* \+ ", target) else target
                return f"&{lifetime_name} {'mut ' * inner['is_mutable']}{target}".replace("&'_ ", "&")
            case "function_pointer":
                inputs = ", ".join(self.type(argument) for _, argument in inner["sig"]["inputs"])
                return f"fn({inputs}) -> {self.type(inner['sig']['output'])}"
            case "qualified_path":
                trait = f" as {self.path(inner['trait'])}" if inner["trait"] and inner["trait"]["path"] else ""
                return f"<{self.type(inner['self_type'], elided)}{trait}>::{inner['name']}"
        raise ValueError(f"unsupported type: {tagged}")

    def generics(self, *owners: Json, extra: tuple[str, ...] = ()) -> tuple[str, str]:
        """Returns the parameter list and the `where` clause that combine the generics of `owners`."""
        declared, clauses = list(extra), []
        for generics in (owner["generics"] for owner in owners):
            for parameter in generics["params"]:
                name, (kind, inner) = parameter["name"], split(parameter["kind"])
                if kind == "const":
                    declared.append(f"const {name}: {self.type(inner['type'])}")
                elif name != "'_" and not inner.get("is_synthetic"):
                    bounds = inner.get("bounds") or [{"outlives": other} for other in inner.get("outlives", [])]
                    declared.append(f"{name}: {self.bounds(bounds)}" if bounds else name)
            for predicate in generics["where_predicates"]:
                inner = predicate["bound_predicate"]
                clauses.append(f"{self.type(inner['type'])}: {self.bounds(inner['bounds'])}")
        declared.sort(key=lambda parameter: not parameter.startswith("'"))
        return angled(declared), f" where {', '.join(clauses)}" if clauses else ""

    def emit(self, line: str, needs: set[str]) -> None:
        if OMITTED.search(line):
            return
        if not needs - FEATURES:
            gates = gated(self.needs | needs)
            self.lines.append(gates + line.replace("fn #", f"fn f{len(self.lines)}").replace(" -> () ", " "))

    def function(self, item: Json, path: str, *owners: Json, extra: tuple[str, ...] = ()) -> None:
        function = item["inner"]["function"]
        inputs, output = function["sig"]["inputs"], function["sig"]["output"]
        # The wrapper has no `self`, so the lifetime that the result borrows from it needs a name.
        receiver = inputs[0][1].get("borrowed_ref") if inputs and inputs[0][0] == "self" else None
        result = self.type(output, (receiver["lifetime"] or "'s") if receiver else "")
        types = [self.type(argument) for _, argument in inputs]
        if receiver and not receiver["lifetime"] and re.search(r"'s\b|\bimpl ", result):
            types[0], extra = f"&'s {types[0][1:]}", ("'s", *extra)
        explicit = [p["name"] for p in function["generics"]["params"] if not p["name"].startswith(("'", "impl "))]
        callee = f"{path}::{angled(explicit)}" if explicit else path
        parameters, where = self.generics(*owners, function, extra=extra)
        # A conditional function may have a twin for other features that is not `const`.
        is_const = function["header"]["is_const"] and "CfgTrace" not in str(item["attrs"])
        head = f"{'const ' * is_const}fn #{parameters}"

        def call(types: list[str], where: str, check: str) -> None:
            # `_` is not allowed in a signature, so such arguments and results are checked in the body.
            arguments = [f"any::<{t}>()" if INFERRED.search(t) else chr(ord("a") + n) for n, t in enumerate(types)]
            declared = ", ".join(f"{name}: {t}" for name, t in zip(arguments, types, strict=True) if len(name) == 1)
            body, returned = check.format(f"{callee}({', '.join(arguments)})"), result
            if INFERRED.search(result):
                body, returned = f"is::<{result}>(&{body})", "()"
            self.emit(f"{head}({declared}) -> {returned}{where} {{ {body} }}", features(item))

        if not function["header"]["is_async"]:
            call(types, where, "{}")
            return
        # A generic future is `Send` only if its arguments are, but the function must accept the others too.
        sendable = [f"{t} + Send + Sync" if t.startswith("impl ") else t for t in types]
        if explicit or sendable != types or NOT_SEND.search(path):
            call(types, where, "output({})")
        if not NOT_SEND.search(path):
            for name in explicit:
                where += f"{', ' if where else ' where '}{name}: Send + Sync"
            call(sendable, where, "send_output({})")

    def member(self, item: Json, path: str, *owners: Json, extra: tuple[str, ...] = ()) -> None:
        """Records a function or a constant."""
        kind, inner = split(item["inner"])
        if kind == "function":
            self.function(item, path, *owners, extra=extra)
        elif kind != "assoc_type":
            parameters, where = self.generics(*owners, extra=extra)
            # A length that is a named constant may be private.
            expected = re.sub(r"; [A-Z]\w*\]$", "; _]", self.type(inner["type"], "'static"))
            self.emit(f"fn #{parameters}(){where} {{ is::<{expected}>(&{path}) }}", features(item))

    def usable_fields(self, shape: Json) -> tuple[list[Json], bool]:
        """Returns the fields that a program can use, and whether there are no others."""
        _, inner = split(shape)
        numbers = inner["fields"] if isinstance(inner, dict) else inner or []
        usable = [
            field
            for field in self.items(numbers)
            # A program cannot use a field whose type is private.
            if all(number in self.crate["paths"] for number in re.findall(r"'id': (\d+)", str(field["inner"])))
        ]
        return usable, len(usable) == len(numbers) and not (isinstance(inner, dict) and inner["has_stripped_fields"])

    def pattern(self, item: Json) -> str:
        """Names all fields of a struct or a variant. It has `..` only if programs need that too."""
        fields, is_complete = self.usable_fields(split(item["inner"])[1]["kind"])
        named = "".join(gated(features(field)) + KEYWORD.sub(r"r#\g<0>", field["name"]) + ": _, " for field in fields)
        return f"{{ {named}}}" if is_complete and "non_exhaustive" not in item["attrs"] else f"{{ {named}.. }}"

    def exhaustive(self, item: Json, name: str) -> None:
        """Records that a struct or an enum has no further members."""
        kind, inner = split(item["inner"])
        if kind == "enum":
            variants = self.items(inner["variants"])
            arms = [f"{gated(features(one))}{name}::{one['name']} {self.pattern(one)}" for one in variants]
            if "non_exhaustive" in item["attrs"] or len(variants) < len(inner["variants"]):
                arms.append("_")
            body = f"match x {{ {''.join(arm + ' => {} ' for arm in arms)}}}"
        elif ".." in (pattern := self.pattern(item)):
            return
        else:
            body = f"let {pattern} = x"

        path = next(path for path, short in self.names.items() if short == name)
        parameters, where = self.generics(inner)
        if path not in VARYING:
            self.emit(f"fn #{parameters}(x: &{self.this}){where} {{ exhaustive!({path}, {name}, {body}) }}", set())

    def fields(self, owner: Json, shape: Json, path: str, needs: set[str]) -> None:
        kind, inner = split(shape)
        groups: dict[frozenset[str], list[Json]] = {frozenset(): []}
        for field in self.usable_fields(shape)[0]:
            groups.setdefault(frozenset(features(field)), []).append(field)
        parameters, where = self.generics(owner)
        for gate, fields in groups.items():
            bindings = checks = ""
            for field in fields:
                name = f"_{field['name']}" if kind == "tuple" else KEYWORD.sub(r"r#\g<0>", field["name"])
                bindings += f"{field['name']}: {name}, " if kind == "tuple" else f"{name}, "
                checks += f" is::<{self.type(field['inner']['struct_field'])}>({name});"
            pattern = f"{path} {{ {bindings}.. }}" if inner else path
            body = f"if let {pattern} = x {{{checks} }}"
            self.emit(f"fn #{parameters}(x: &{self.this}){where} {{ {body} }}", needs | gate)

    def trait(self, trait: Json, this: str) -> None:
        """Records a trait as seen by its callers, and by its implementors."""
        members = self.items(trait["items"])
        self.this = "This"
        for item in members:
            self.member(item, f"This::{item['name']}", trait, extra=(f"This: {this}",))
        parameters, where = self.generics(trait, extra=(f"This: {this}",))
        self.emit(f"fn #{parameters}(x: This) -> impl {self.bounds(trait['bounds'])}{where} {{ x }}", set())
        if trait["is_dyn_compatible"]:
            self.emit(f"fn #{self.generics(trait)[0]}(x: &dyn {this}) {{}}", set())
        self.this = "Self"
        required = "".join(map(self.requirement, members))
        if members:
            parameters, _ = self.generics(trait, extra=("This",))
            # The `where` clause stands in for implementations of the supertraits.
            head = f"impl{parameters} {this} for X<This> where Self: {self.bounds(trait['bounds'])}"
            self.emit(f"fn #() {{ struct X<T>(T); {head} {{{required} }} }}", set())

    def requirement(self, item: Json) -> str:
        """Implements a member of a trait, unless it has a default."""
        kind, inner = split(item["inner"])
        if kind == "assoc_type":
            raise ValueError(f"associated types are not supported: {item['name']}")
        if kind == "assoc_const":
            return "" if inner["value"] else f" const {item['name']}: {self.type(inner['type'])} = any();"
        inputs = ", ".join(f"{'self' if n == 'self' else '_'}: {self.type(t)}" for n, t in inner["sig"]["inputs"])
        parameters, where = self.generics(inner)
        signature = f"fn {item['name']}{parameters}({inputs}) -> {self.type(inner['sig']['output'])}{where}"
        body = "()" if "-> impl " in signature else "any()"
        return "" if inner["has_body"] else f" {signature} {{ {body} }}"

    def definition(self, key: Key) -> None:
        self.crate, item = self.definitions[key]
        kind, inner = split(item["inner"])
        if kind in ("function", "constant", "static"):
            for path, needs in self.paths[key].items():
                self.needs = set(needs)
                self.member(item, path)
            return
        self.needs = set()
        name = self.name(key)
        arguments = angled([parameter["name"] for parameter in inner["generics"]["params"]])
        self.this = name + arguments
        parameters, where = self.generics(inner)
        for path, needs in self.paths[key].items():
            if path not in self.names and kind == "trait":
                self.emit(f"fn #{parameters}(x: impl {path}{arguments}) -> impl {self.this}{where} {{ x }}", needs)
            elif path not in self.names:
                self.emit(f"fn #{parameters}(x: &{path}{arguments}){where} {{ is::<{self.this}>(x) }}", needs)
        defaults = [split(parameter["kind"])[1].get("default") for parameter in inner["generics"]["params"]]
        if defaults and all(defaults):
            self.emit(f"fn #(x: &{name}) {{ is::<{name}{angled([self.type(t) for t in defaults])}>(x) }}", set())
        if kind == "trait":
            self.trait(inner, self.this)
        elif kind == "type_alias":
            self.emit(f"fn #{parameters}(x: &{self.this}){where} {{ is::<{self.type(inner['type'])}>(x) }}", set())
        elif kind == "struct":
            self.fields(inner, inner["kind"], name, set())
        for variant in self.items(inner.get("variants", [])):
            self.fields(inner, variant["inner"]["variant"]["kind"], f"{name}::{variant['name']}", features(variant))
        if kind in ("struct", "enum"):
            self.exhaustive(item, name)

    def implementations(self) -> None:
        """Records the inherent members and the traits of the types of the current crate."""
        traits: dict[tuple[str, str, str, frozenset[str]], list[str]] = defaultdict(list)
        for item in self.crate["index"].values():
            impl = item["inner"].get("impl")
            if not impl or item["crate_id"] or impl["blanket_impl"] or impl["is_negative"]:
                continue
            self.needs = features(item)
            self.this = self.type(impl["for"], "'t")
            extra = ("'t",) if re.search(r"'t\b", self.this) else ()
            if self.this == "_":
                continue
            members, needs = self.items(impl["items"]), set(self.needs)
            if not impl["trait"]:
                owner = self.this if self.this.isidentifier() else f"<{self.this}>"
                for member in members:
                    self.needs = set(needs)
                    self.member(member, f"{owner}::{member['name']}", impl, extra=extra)
            elif self.key(impl["trait"]["id"])[-1] not in IGNORED_TRAITS:
                types = [(member["name"], member["inner"].get("assoc_type")) for member in members]
                bindings = tuple(f"{name} = {self.type(inner['type'])}" for name, inner in types if inner)
                bound = self.path(impl["trait"], "'t", bindings)
                extra = ("'t",) if re.search(r"'t\b", self.this + bound) else ()
                if not INFERRED.search(bound):
                    traits[self.this, *self.generics(impl, extra=extra), frozenset(self.needs)].append(bound)
        for (this, parameters, where, gate), bounds in sorted(traits.items()):
            self.needs = set(gate)
            self.emit(f"fn #{parameters}(x: {this}) -> impl {' + '.join(sorted(bounds))}{where} {{ x }}", set())

    def imports(self) -> Iterator[str]:
        gates = {path: needs for paths in self.paths.values() for path, needs in paths.items()}
        modules: dict[str, list[str]] = defaultdict(list)
        for path, name in sorted((self.names | dict.fromkeys(self.bare, "_")).items()):
            module, _, last = path.rpartition("::")
            gate = gated(gates.get(path, ()))
            modules[f"{gate}use {module}"].append(last if name == last else f"{last} as {name}")
        return (f"{use}::{{{', '.join(names)}}};" for use, names in modules.items())

    def render(self) -> str:
        for key in sorted(self.paths):
            self.definition(key)
        for crate in self.crates:
            self.crate = crate
            self.implementations()
        print("Not checked, because the test cannot name them:", *sorted(self.unchecked), sep="\n  ", file=sys.stderr)
        return "\n".join(["// Generated by tests/released/rust_api.py. Do not edit.", *self.imports(), *self.lines])


def document(target: str) -> Path:
    flags = "-Z unstable-options --output-format json --document-hidden-items"
    command = ["cargo", "doc", "--lib", "--no-deps", "--locked", "--target-dir", target]
    command += [f"--package={name}" for name in CRATES + INNER_CRATES]
    command += [f"--features=escapement/{name}" for name in FEATURES]
    subprocess.run(command, cwd=ROOT, env=os.environ | {"RUSTC_BOOTSTRAP": "1", "RUSTDOCFLAGS": flags}, check=True)
    return Path(target, "doc")


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as scratch:
        print(Recording(Path(sys.argv[1]) if sys.argv[1:] else document(scratch)).render())
