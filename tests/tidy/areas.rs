//! The areas of a crate form no cycle, and `context` depends on none of them.
//!
//! An area depends on another if its code has a path into it, or calls a method that the other adds to `Service`. Tests
//! may use any area, and so may the files outside the areas' folders, which compose them.

use std::collections::{BTreeMap, BTreeSet};

use super::{assert_no_violations, sources};

const AREAS: &[&str] = &["context", "tasks", "runs", "workers", "insight", "monitoring", "admin"];

/// The folders that are divided into areas.
const FOLDERS: &[&str] =
    &["crates/service/src", "crates/api/src/handlers", "crates/cli/src", "crates/dashboard/src"];

/// For each pair of areas, the files of the first that depend on the second.
type Dependencies<'a> = BTreeMap<(&'a str, &'a str), BTreeSet<&'a str>>;

/// The path of a file's or folder's module within its crate.
fn module_of(name: &str) -> Vec<&str> {
    let segments = name.trim_end_matches(".rs").split('/').skip_while(|segment| *segment != "src").skip(1);
    segments.filter(|segment| !["lib", "mod"].contains(segment)).collect()
}

/// A file without its comments and its unit tests.
fn code_of(text: &str) -> String {
    let lines = text.lines().take_while(|line| *line != "mod tests {");
    Vec::from_iter(lines.filter(|line| !line.trim_start().starts_with("//"))).join("\n")
}

fn is_in_word(character: char) -> bool {
    character.is_alphanumeric() || character == '_'
}

fn split_word(text: &str) -> (&str, &str) {
    text.split_at(text.find(|character| !is_in_word(character)).unwrap_or(text.len()))
}

/// Adds each path of the tree at the start of `text`, such as `a::{b, c::d}`, and returns the text after the tree.
fn read_paths<'a>(mut path: Vec<&'a str>, text: &'a str, found: &mut Vec<Vec<&'a str>>) -> &'a str {
    if let Some(mut rest) = text.strip_prefix('{') {
        loop {
            rest = read_paths(path.clone(), rest.trim_start(), found);
            let (entry, after) = rest.split_at(rest.find([',', '}']).expect("a closing brace") + 1);
            rest = after;
            if entry.ends_with('}') {
                return rest;
            }
        }
    }

    let (word, rest) = split_word(text);
    match word {
        "crate" => path.clear(),
        "super" => path.truncate(path.len().saturating_sub(1)),
        "self" | "" => {}
        _ => path.push(word),
    }
    if let Some(rest) = rest.strip_prefix("::") {
        return read_paths(path, rest, found);
    }
    found.push(path);
    rest
}

/// The paths into its own crate that a module's code has, each from the root of the crate.
fn paths_in<'a>(module: &[&'a str], code: &'a str) -> Vec<Vec<&'a str>> {
    let mut found = Vec::new();
    for start in ["crate::", "super::", "self::"] {
        for (at, _) in code.match_indices(start) {
            if !code[..at].ends_with(|character| is_in_word(character) || character == ':') {
                read_paths(module.to_vec(), &code[at..], &mut found);
            }
        }
    }
    found
}

/// The methods that a file adds to `Service`, directly or with `feature_service!`.
fn service_methods(code: &str) -> Vec<&str> {
    let mut methods = Vec::new();
    let mut is_in_service = false;
    for line in code.lines() {
        is_in_service = line == "impl Service {" || is_in_service && line != "}";
        if let Some((_, accessor)) = line.split_once("Service, ").filter(|_| line.ends_with("_service")) {
            methods.push(accessor);
        } else if is_in_service
            && line.starts_with("    pub")
            && let Some((_, signature)) = line.split_once("fn ")
        {
            methods.push(split_word(signature).0);
        }
    }
    methods
}

fn dependencies_in<'a>(folder: &str, files: &'a [(String, String)]) -> Dependencies<'a> {
    let root = module_of(folder);
    let area_of = |path: &[&str]| {
        let first = path.strip_prefix(&root[..])?.first()?;
        AREAS.iter().copied().find(|area| area == first)
    };

    // What the root imports can be named without its area, and so can a method.
    let mut imported = BTreeMap::new();
    let mut methods = Vec::new();
    for (name, code) in files {
        let module = module_of(name);
        if module == root {
            for path in paths_in(&module, code) {
                imported
                    .extend(area_of(&path).map(|area| ([&root[..], &path[path.len() - 1..]].concat(), area)));
            }
        } else if let Some(area) = area_of(&module).filter(|area| *area != "context") {
            methods.extend(service_methods(code).into_iter().map(|method| (format!(".{method}("), area)));
        }
    }

    let mut dependencies = Dependencies::new();
    for (name, code) in files {
        let module = module_of(name);
        let Some(from) = area_of(&module) else { continue };
        let named = paths_in(&module, code)
            .into_iter()
            .filter_map(|path| area_of(&path).or_else(|| imported.get(path.get(..=root.len())?).copied()));
        let called = methods.iter().filter(|(call, _)| code.contains(call)).map(|(_, area)| *area);
        for to in named.chain(called).filter(|to| *to != from) {
            dependencies.entry((from, to)).or_default().insert(name);
        }
    }
    dependencies
}

fn reaches(dependencies: &Dependencies<'_>, start: &str, goal: &str) -> bool {
    let mut seen = BTreeSet::new();
    let mut pending = vec![start];
    while let Some(area) = pending.pop() {
        let next = dependencies.keys().filter(|(from, _)| *from == area).map(|(_, to)| *to);
        pending.extend(next.filter(|to| seen.insert(*to)));
    }
    seen.contains(goal)
}

/// The dependencies of `context`, and those that are part of a cycle. The rarest come first: they are the likely cause.
fn violations(dependencies: &Dependencies<'_>) -> Vec<String> {
    let mut forbidden = Vec::from_iter(
        dependencies.iter().filter(|((from, to), _)| *from == "context" || reaches(dependencies, to, from)),
    );
    forbidden.sort_by_key(|(_, files)| files.len());
    let lines = forbidden.into_iter().map(|((from, to), files)| {
        let examples = Vec::from_iter(files.iter().copied().take(5)).join(", ");
        format!("{from} depends on {to} in {} files: {examples}", files.len())
    });
    lines.collect()
}

#[test]
fn areas_form_no_cycle() {
    let sources = sources();
    for folder in FOLDERS {
        let own = sources.iter().filter(|(name, _)| name.starts_with(folder));
        let files = own.filter(|(name, _)| !module_of(name).iter().any(|module| module.ends_with("tests")));
        let files = Vec::from_iter(files.map(|(name, text)| (name.clone(), code_of(text))));
        let has_areas = files.iter().any(|(name, _)| name.starts_with(&format!("{folder}/tasks/")));
        assert!(has_areas, "{folder} is divided into areas");

        let rule = format!("the areas of {folder} form no cycle, and `context` depends on none");
        assert_no_violations(&violations(&dependencies_in(folder, &files)), &rule);
    }
}

#[test]
fn every_way_of_naming_an_area_closes_a_cycle() {
    let violations_with = |name: &str, code: &str| {
        let runs =
            "use crate::tasks::A;\n    RunService, run_service\nimpl Service {\n    pub fn rerun() {}\n}";
        let files = [("src/lib.rs", "pub use self::runs::Run;"), ("src/runs/mod.rs", runs), (name, code)];
        let files = files.map(|(name, code)| (name.to_owned(), code.to_owned()));
        violations(&dependencies_in("src", &files)).len()
    };

    for code in [
        "use crate::runs::Run;",
        "use crate::{Service, context::{A, B as C}, runs::Run};",
        "super::super::runs::start()",
        "use crate::Run;",
        "self.run_service()",
        "self.rerun()",
    ] {
        assert_eq!(violations_with("src/tasks/a.rs", code), 2, "{code}");
    }
    assert_eq!(violations_with("src/tasks/a.rs", "use super::runs::Run;"), 0);
    assert_eq!(violations_with("src/context/a.rs", "use crate::admin::A;"), 1);
}
