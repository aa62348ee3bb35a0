//! Code conventions as tests: layering, size limits, module documentation and names.
//!
//! These checks would otherwise be repeated in every review.

mod areas;

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The most lines of code in a file. Comments and blank lines do not count, so that nobody saves on them.
const FILE_LINES_MAX: usize = 500;
/// A function with more lines should be split.
const FUNCTION_LINES_MAX: usize = 100;
/// Module names that say nothing about what is in them.
const VAGUE_NAMES: &[&str] =
    &["utils", "util", "common", "helpers", "helper", "types", "misc", "shared", "manager"];
/// The sources of the pure core.
const CORE: [&str; 4] =
    ["actors/domain/src", "crates/base/src", "crates/expression/src", "crates/schedule/src"];

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

fn sources() -> Vec<(String, String)> {
    fn walk(folder: &Path, found: &mut Vec<PathBuf>) {
        for entry in
            fs::read_dir(folder).expect("a folder of the repository").map(|entry| entry.expect("readable"))
        {
            let path = entry.path();
            let name = entry.file_name();
            if path.is_dir() && name != "target" && !name.to_string_lossy().starts_with('.') {
                walk(&path, found);
            } else if path.extension().is_some_and(|extension| extension == "rs") {
                found.push(path);
            }
        }
    }
    let mut found = Vec::new();
    for folder in ["src", "crates", "actors", "raft", "simulation", "tests", "benches"] {
        walk(&root().join(folder), &mut found);
    }
    found.sort();
    let sources: Vec<_> = found
        .into_iter()
        .map(|path| {
            let text = fs::read_to_string(&path).expect("UTF-8");
            let name = path.strip_prefix(root()).expect("below the root").to_string_lossy().into_owned();
            (name, text)
        })
        .collect();
    assert!(sources.len() > 40, "the sources were found");
    sources
}

#[track_caller]
fn assert_no_violations(violations: &[String], rule: &str) {
    assert!(violations.is_empty(), "{rule}:\n  {}", violations.join("\n  "));
}

/// The names of all direct and transitive dependencies of a package.
fn dependencies(package: &str) -> BTreeSet<String> {
    related_packages("--package", package)
}

/// The names of all packages in the binary that depend on a package, directly or not.
fn dependents(package: &str) -> BTreeSet<String> {
    related_packages("--invert", package)
}

fn related_packages(option: &str, package: &str) -> BTreeSet<String> {
    let output = Command::new(env!("CARGO"))
        .args([
            "tree",
            "--offline",
            "--locked",
            "--edges",
            "normal,no-proc-macro",
            "--prefix",
            "none",
            "--format",
            "{p}",
        ])
        .args([option, package])
        .current_dir(root())
        .output()
        .expect("cargo runs");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8_lossy(&output.stdout)
        .lines()
        .filter_map(|line| line.split_whitespace().next())
        .map(str::to_owned)
        .filter(|name| name != package)
        .collect()
}

#[track_caller]
fn check_absent(package: &str, absent: &[&str]) {
    let found = dependencies(package);
    let violations: Vec<String> =
        absent.iter().filter(|name| found.contains(**name)).map(|name| (*name).into()).collect();
    assert_no_violations(&violations, &format!("{package} must not depend on"));
}

#[test]
fn the_domain_has_no_io_dependencies() {
    check_absent(
        "escapement-domain",
        &[
            "tokio",
            "actix",
            "actix-web",
            "actix-rt",
            "sled",
            "openraft",
            "raft-log",
            "reqwest",
            "rand",
            "tracing",
        ],
    );
    check_absent("escapement-domain", &["escapement-actors", "escapement-raft", "escapement"]);
}

#[test]
fn the_actors_and_the_history_do_not_depend_on_raft_http_or_storage() {
    for package in ["escapement-actors", "escapement-history"] {
        check_absent(
            package,
            &["openraft", "raft-log", "sled", "actix-web", "actix-http", "reqwest", "rand"],
        );
        check_absent(package, &["escapement-raft", "escapement"]);
    }
}

#[test]
fn the_raft_crate_does_not_depend_on_the_domain() {
    check_absent(
        "escapement-raft",
        &["escapement-base", "escapement-actors", "escapement", "sled", "actix-web"],
    );
}

/// Cargo forbids cycles; these are the directions that it would allow.
#[test]
fn no_layer_depends_on_what_it_must_not_contain() {
    check_absent("escapement-simulator", &["escapement", "escapement-http", "actix-web"]);
    for client in ["escapement-cli", "escapement-agent", "escapement-bench"] {
        check_absent(client, &["escapement-api", "actix-web"]);
    }
    check_absent("escapement-responses", &["escapement-node", "actix-web"]);
    check_absent("escapement-executor", &["escapement-store", "sled"]);
    check_absent("escapement-task-files", &["escapement-store", "sled"]);
    check_absent("escapement-steps", &["escapement-base", "escapement-formats"]);
    assert_eq!(Vec::from_iter(dependents("escapement-steps")), ["escapement"], "only the binary runs a step");
    let mut own = Vec::from_iter(dependencies("escapement-smtp"));
    own.retain(|package| package.starts_with("escapement"));
    assert_no_violations(&own, "escapement-smtp must not depend on");
    check_absent("escapement", &["escapement-simulator", "escapement-cost", "escapement-allocations"]);
}

/// Below level 2, a crate calls the instances of generic code that its dependencies have compiled, even those of
/// `Vec<u8>`. If they are unoptimized, so is much of the crate.
#[test]
fn no_release_crate_reuses_unoptimized_code() {
    let manifest = fs::read_to_string(root().join("Cargo.toml")).expect("the manifest");
    let manifest: toml::Table = manifest.parse().expect("TOML");
    let overrides = manifest["profile"]["release"]["package"].as_table().expect("a table");
    let level = |package: &str| overrides.get(package)?.get("opt-level")?.as_integer();
    let mut violations = Vec::new();
    for unoptimized in overrides.keys().filter(|package| level(package) == Some(0)) {
        // The root crate only starts a node.
        for dependent in dependents(unoptimized).iter().filter(|package| *package != "escapement") {
            if !matches!(level(dependent), Some(0 | 2 | 3)) {
                violations.push(format!("{dependent} depends on {unoptimized}"));
            }
        }
    }
    assert_no_violations(&violations, "a crate at level 1, \"s\" or \"z\" has no dependency at level 0");
}

#[test]
fn no_file_is_too_long() {
    let violations: Vec<String> = sources()
        .iter()
        .map(|(name, text)| {
            (
                name,
                text.lines()
                    .map(str::trim)
                    .filter(|line| !line.is_empty() && !line.starts_with("//"))
                    .count(),
            )
        })
        .filter(|(_, lines)| *lines > FILE_LINES_MAX)
        .map(|(name, lines)| format!("{name}: {lines} lines"))
        .collect();
    assert_no_violations(&violations, &format!("a file has at most {FILE_LINES_MAX} lines"));
}

#[test]
fn no_function_is_too_long() {
    let mut violations = Vec::new();
    for (name, text) in sources() {
        let lines: Vec<&str> = text.lines().collect();
        for (start, line) in lines.iter().enumerate() {
            let indent = line.len() - line.trim_start().len();
            let head = line.trim_start();
            let is_function =
                ["fn ", "pub fn ", "async fn ", "pub async fn ", "pub(crate) fn ", "pub(crate) fn "]
                    .iter()
                    .chain(&["pub(crate) async fn ", "pub(crate) async fn ", "const fn ", "pub const fn "])
                    .any(|prefix| head.starts_with(prefix));
            if !is_function {
                continue;
            }
            let close = format!("{}}}", " ".repeat(indent));
            let length = lines[start..].iter().position(|line| *line == close).map_or(1, |end| end + 1);
            let opens =
                lines[start..].iter().take_while(|line| !line.ends_with('{') && !line.ends_with(';')).count();
            let declares_only = lines.get(start + opens).is_some_and(|line| line.ends_with(';'));
            if length > FUNCTION_LINES_MAX && !declares_only {
                violations.push(format!("{name}:{}: {length} lines", start + 1));
            }
        }
    }
    assert_no_violations(&violations, &format!("a function has at most {FUNCTION_LINES_MAX} lines"));
}

#[test]
fn every_module_has_a_doc_comment() {
    let violations: Vec<String> =
        sources().into_iter().filter(|(_, text)| !text.starts_with("//!")).map(|(name, _)| name).collect();
    assert_no_violations(&violations, "a file opens with `//!`");
}

#[test]
fn no_module_has_a_vague_name() {
    let violations: Vec<String> = sources()
        .into_iter()
        .map(|(name, _)| name)
        .filter(|name| name.split(['/', '.']).any(|part| VAGUE_NAMES.contains(&part)))
        .collect();
    assert_no_violations(&violations, "these names say nothing");
}

#[test]
fn no_code_is_marked_unfinished() {
    let marks = [
        concat!("to", "do!("),
        concat!("unimple", "mented!("),
        concat!("FIX", "ME"),
        concat!("#[ig", "nore"),
    ];
    let violations: Vec<String> = sources()
        .into_iter()
        // `.ci/long` runs these.
        .map(|(name, text)| (name, text.replace(r#"#[ignore = "long"]"#, "")))
        .filter(|(_, text)| marks.iter().any(|mark| text.contains(mark)))
        .map(|(name, _)| name)
        .collect();
    assert_no_violations(&violations, "left open");
}

#[test]
fn formats_are_compared_only_through_capabilities() {
    let compares = |line: &str| {
        ["format", "format()", "format)"]
            .iter()
            .any(|name| [" >= ", " < "].iter().any(|operator| line.contains(&format!("{name}{operator}"))))
    };
    let violations: Vec<String> = sources()
        .into_iter()
        .filter(|(name, _)| !name.contains("tests") && !name.ends_with("capability.rs"))
        // They negotiate the format, and check that negotiation.
        .filter(|(name, _)| name != "crates/node/src/formats.rs" && name != "simulation/src/world/upgrade.rs")
        .filter(|(_, text)| text.lines().any(compares))
        .map(|(name, _)| name)
        .collect();
    assert_no_violations(&violations, "compares a format: use `Capability`");
}

/// The crates that respond to callers get the text of a `TaskName` or a `StoredError` only from the caller's scope.
#[test]
fn only_the_scope_reads_task_names_for_a_response() {
    let responding = ["crates/service/", "crates/responses/", "crates/api/", "crates/dashboard/"];
    let violations: Vec<String> = sources()
        .into_iter()
        .filter(|(name, _)| responding.iter().any(|folder| name.starts_with(folder)))
        .filter(|(name, _)| !name.contains("tests") && name != "crates/service/src/context/scope.rs")
        .filter(|(_, text)| text.contains(".unscoped") || text.contains("::unscoped"))
        .map(|(name, _)| name)
        .collect();
    assert_no_violations(&violations, "reads a name without a caller: use `context/scope.rs`");
}

/// A second scanner would disagree with the first about what a reference is.
#[test]
fn only_one_module_looks_for_braces() {
    let searches = [
        "contains",
        "find",
        "split",
        "split_once",
        "split_inclusive",
        "matches",
        "_with",
        "_prefix",
        "_suffix",
        "replace",
    ];
    let patterns = searches
        .iter()
        .flat_map(|call| ["(\"{{", "(\"}}", "(\"\\\"{{"].map(|start| format!("{call}{start}")));
    let patterns = Vec::from_iter(patterns.chain(["= \"{{\"".into(), "b'{', b'{'".into()]));

    let mut violations = Vec::new();
    for (name, text) in sources() {
        // The fuzz targets have a simple scanner of their own, to compare with.
        if name.contains("tests") || name.starts_with("src/fuzzing") || name == "crates/base/src/braces.rs" {
            continue;
        }
        let code = text.split("#[cfg(test)]\nmod tests {").next().unwrap_or_default();
        violations.extend(patterns.iter().filter(|it| code.contains(*it)).map(|it| format!("{name}: {it}")));
    }
    assert_no_violations(&violations, "looks for braces: use `escapement_base::braces`");
}

/// The compiler checks programs against a node's `ProcessRules`, and thus needs the types of its fields.
#[test]
fn documents_need_only_a_nodes_rules_from_the_executor() {
    let allowed = ["ProcessRules", "ProcessPolicy", "ProcessUsers", "ProgramUser", "EnvDeny"];
    let mut violations = Vec::new();
    for (name, text) in sources().into_iter().filter(|(name, _)| name.starts_with("crates/task_files/")) {
        for path in text.split("escapement_executor::").skip(1).filter_map(|rest| rest.split(';').next()) {
            let words = path.split(['{', '}', ',', ' ', '\n']).filter(|word| !word.is_empty());
            violations
                .extend(words.filter(|word| !allowed.contains(word)).map(|word| format!("{name}: {word}")));
        }
    }
    assert_no_violations(&violations, "comes from the executor: move it to a crate below both");
}

#[test]
fn the_core_has_no_unordered_map_and_no_float() {
    let words = [
        "HashMap",
        "HashSet",
        "f64",
        "f32",
        "SystemTime",
        "Instant::now",
        "std::env",
        "std::fs",
        "ring::rand",
    ];
    let mut violations = Vec::new();
    for (name, text) in
        sources().into_iter().filter(|(name, _)| CORE.iter().any(|folder| name.starts_with(folder)))
    {
        for (number, line) in text.lines().enumerate() {
            let code = line.split("//").next().unwrap_or_default();
            // serde requires these methods of a serializer and a deserializer, whether or not any type has a float.
            let required = [
                "deserialize_f32 visit_f32, deserialize_f64 visit_f64,",
                "serialize_f32(f32) -> S::Ok; serialize_f64(f64) -> S::Ok;",
                "serde::forward_to_deserialize_any! { f32 f64 }",
            ];
            let is_required = required.contains(&code.trim());
            if !is_required && words.iter().any(|word| code.contains(word)) {
                violations.push(format!("{name}:{}: {}", number + 1, line.trim()));
            }
        }
    }
    assert_no_violations(&violations, "not in the core");
}

/// If two schemas shared a name, the OpenAPI document would contain only one and describe the other wrongly.
#[test]
fn schema_names_are_unique() {
    let mut known = BTreeSet::new();
    let mut violations = Vec::new();
    for (file, text) in sources().iter().filter(|(file, _)| file.starts_with("crates/")) {
        let derived = text.split("#[derive(").skip(1).filter_map(|rest| rest.split_once(")]"));
        for (_, item) in derived.filter(|(traits, _)| traits.contains("ToSchema")) {
            let attributes = item.lines().take_while(|line| {
                let line = line.trim_start();
                line.is_empty() || line.starts_with("#[") || line.starts_with("///")
            });
            let given = attributes.filter_map(|line| line.split_once("schema(as = ")).next();
            let declared = item.split_once("struct ").into_iter().chain(item.split_once("enum "));
            let declared = declared.min_by_key(|(before, _)| before.len());
            let Some((_, name)) = given.or(declared) else { continue };
            let name: String = name.chars().take_while(|letter| letter.is_alphanumeric()).collect();
            if !known.insert(name.clone()) {
                violations.push(format!("{file}: {name}"));
            }
        }
    }
    assert!(known.len() > 40, "the schemas were found");
    assert_no_violations(&violations, "schemas with a name that another one has");
}

/// The current rules reach the old ones only through methods, so a reader of a feature need not know them.
#[test]
fn only_the_domains_root_names_its_old_rules() {
    let allowed = ["actors/domain/src/lib.rs", "tests/tidy"];
    let mut violations = Vec::new();
    for (file, text) in sources() {
        if text.contains("old_rules") && !allowed.iter().any(|path| file.starts_with(path)) {
            violations.push(file);
        }
    }
    assert_no_violations(&violations, "files that name `old_rules`");
}
