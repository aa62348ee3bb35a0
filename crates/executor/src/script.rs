//! Runs scripts: their file, their variables, their interpreter on this host, and their result.

use std::collections::BTreeMap;
use std::fs::Permissions;
use std::io;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use escapement_actors::ports::AttemptOrder;
use escapement_base::json::{Json, quoted};
use escapement_base::template::as_text;
use escapement_domain::tasks::script::{InterpreterSource, Script, may_be_program};
use escapement_formats::json::{self, Shape, shown};

use crate::ProcessPolicy;
use crate::file_rules::STANDARD_PATH;
use crate::launcher::Launch;

/// The options of the default interpreter. With `-E`, a failure inside a function is reported too.
pub(crate) const BASH_OPTIONS: [&str; 2] = ["-eEo", "pipefail"];
/// Chooses the default interpreter inside an image. Its arguments are the file, and the options in the definition.
const BASH_OR_SH: &str =
    r#"command -v bash >/dev/null && exec bash "$@" -eEo pipefail "$0"; exec sh "$@" -e "$0""#;
/// A definition with `-u` also stops at a failure inside `$(…)`. As an argument, the option would keep Bash before 4.4 from starting.
const INHERIT_ERREXIT: &str = "case $- in *u*) shopt -s inherit_errexit 2>/dev/null || :;; esac";
/// Below an attempt's directory: see [`link_modules`].
pub(crate) const MODULES_DIRECTORY: &str = "modules";
const MODULES_SCRIPT: &str = "escapement-script";
/// Precedes the number of the line that has failed.
const FAILED_LINE: &str = "failed in line ";

/// The text of a script's file. Under the default interpreter, it reports the line that fails to the file `report`.
#[must_use]
pub fn script_file(script: &Script, report: &Path) -> String {
    if script.interpreter != InterpreterSource::Default {
        return script.text.clone();
    }

    // A failure in a subshell or after `set +e` does not end the script by itself.
    let report = report.to_string_lossy().replace('\'', r"'\''");
    let function = format!(
        r#"_escapement_failed() {{ case $BASH_SUBSHELL$- in 0*e*) echo "{FAILED_LINE}$1" >>'{report}';; esac; }}"#
    );
    // It shares the first line, so that the numbers of lines stay.
    format!(
        r#"if [ -n "${{BASH_VERSION-}}" ]; then {INHERIT_ERREXIT}; {function}; trap '_escapement_failed $LINENO' ERR; elif (set -o pipefail) 2>/dev/null; then set -o pipefail; fi; {}"#,
        script.text
    )
}

/// The command of a container that runs the script at `path`. `interpreter` is the action's entry point.
#[must_use]
pub fn script_command(script: &Script, interpreter: &[String], path: &Path) -> Vec<String> {
    let file = [path.to_string_lossy().into_owned()];
    match script.interpreter {
        InterpreterSource::Default => {
            let options = interpreter.get(1..).unwrap_or_default();
            [&["sh", "-c", BASH_OR_SH].map(String::from)[..], &file, options].concat()
        }
        _ => [interpreter, &file].concat(),
    }
}

/// Writes a script into its attempt's directory. `seen_as` is the path of that directory for the interpreter.
pub(crate) fn write(script: &Script, directory: &Path, seen_as: &Path) -> io::Result<PathBuf> {
    let path = Launch::script(directory);
    std::fs::write(&path, script_file(script, &Launch::failed_line(seen_as)))?;
    // An image chooses its user. The attempt's directory keeps other users out.
    std::fs::set_permissions(&path, Permissions::from_mode(0o755))?;
    Ok(path)
}

/// Whether an interpreter looks for modules in the directory of its script.
pub(crate) fn imports_beside_itself(interpreter: &str) -> bool {
    ["python", "pypy", "node", "nodejs"].contains(&unversioned_name(interpreter))
}

fn unversioned_name(interpreter: &str) -> &str {
    let name = interpreter.rsplit('/').next().unwrap_or_default();
    name.trim_end_matches(|it: char| it.is_ascii_digit() || it == '.')
}

/// Lets Python import from a working directory outside the workspace. [`link_modules`] cannot, because this process must
/// not list such a directory for the job's user.
pub(crate) fn add_python_path(interpreter: &str, directory: &Path, variables: &mut BTreeMap<String, String>) {
    if !["python", "pypy"].contains(&unversioned_name(interpreter)) {
        return;
    }
    // A colon would split the entry.
    let first = directory.to_str().filter(|path| !path.contains(':')).unwrap_or(".");
    let path = variables.entry("PYTHONPATH".into()).or_default();
    *path = if path.is_empty() { first.to_owned() } else { format!("{first}:{path}") };
}

/// Copies an attempt's script into a directory that links to everything in its working directory, so that it imports as
/// if it were there. A file in the workspace itself could be committed. Returns its path below the attempt's directory.
pub(crate) fn link_modules(
    directory: &Path,
    [workspace, seen_as]: [&Path; 2],
    start: &str,
) -> io::Result<PathBuf> {
    let modules = directory.join(MODULES_DIRECTORY);
    std::fs::create_dir(&modules)?;
    std::fs::set_permissions(&modules, Permissions::from_mode(0o755))?;
    std::fs::copy(Launch::script(directory), modules.join(MODULES_SCRIPT))?;

    // A link in the workspace must not make this process list another directory for the job's user.
    let root = workspace.canonicalize()?;
    let listed = root.join(start).canonicalize().ok().filter(|listed| listed.starts_with(&root));
    for entry in listed.into_iter().flat_map(std::fs::read_dir).flatten() {
        let name = entry?.file_name();
        // Its `type` would decide for the script whether it has `require`.
        if name != MODULES_SCRIPT && name != "package.json" {
            std::os::unix::fs::symlink(seen_as.join(start).join(&name), modules.join(name))?;
        }
    }
    Ok(Path::new(MODULES_DIRECTORY).join(MODULES_SCRIPT))
}

/// The number in the report of a failed line.
pub(crate) fn failed_line(report: &str) -> Option<u32> {
    report.split_once(FAILED_LINE)?.1.split_whitespace().next()?.parse().ok()
}

/// The variables with the parameters and the matrix item of a script's attempt.
pub(crate) fn variables(order: &AttemptOrder) -> BTreeMap<String, String> {
    let values = order.values.as_ref().filter(|_| order.action.script().is_some());
    let Some(document) = values.and_then(|values| Json::parse(&values.document)) else {
        return BTreeMap::new();
    };

    let mut variables = BTreeMap::new();
    for (root, prefix) in [("parameters", Script::PARAMETER_PREFIX), ("matrix", Script::AXIS_PREFIX)] {
        let Some(Json::Object(fields)) = document.field(root) else { continue };
        for (name, value) in fields {
            // Scripts test for an empty variable, and the word would end up in their paths.
            let text = if *value == Json::null() { "".into() } else { as_text(value) };
            variables.insert(Script::variable(prefix, name), text.into_owned());
        }
    }
    variables
}

/// Finds the interpreter that runs, and checks that the host allows it. `own_path` is the `PATH` that the task sets.
pub(crate) fn find_interpreter(
    name: &str,
    own_path: Option<&str>,
    default_path: &str,
    policy: &ProcessPolicy,
) -> Result<String, String> {
    if name.starts_with('/') {
        return policy.check(name).map(|()| name.to_owned());
    }

    let ProcessPolicy::Listed(listed) = policy else {
        let node_path = std::env::var("PATH").unwrap_or_default();
        let path = match own_path {
            Some(own_path) => own_path.to_owned(),
            None if default_path == STANDARD_PATH => format!("{node_path}:{default_path}"),
            // A configured path precedes the one that a development node has inherited.
            None => format!("{default_path}:{node_path}"),
        };
        let advice = match own_path {
            Some(own_path) if own_path.contains('$') => {
                "; `$` in `env` stays text, so list the directories in `path`"
            }
            _ => "",
        };
        return on_path(name, &path)
            .ok_or_else(|| format!("there is no `{}` on the PATH of this host{advice}", shown(name)));
    };
    let mut allowed = listed.iter().filter(|entry| may_be_program(entry, name));
    let found = on_path(name, own_path.unwrap_or(default_path));
    if found.as_ref().is_some_and(|found| allowed.clone().any(|entry| is_same_place(entry, found))) {
        return found.ok_or_else(String::new);
    }

    match (found, own_path) {
        // Another interpreter of that name would lack what the task has put on its path, such as a virtual environment.
        (Some(found), Some(_)) => Err(format!(
            "the task's PATH leads to {found}, which `execution.process_allow` of this host does not list; with the \
             directory in `path`, the host need only allow bash"
        )),
        (found, _) => {
            allowed.find(|entry| is_executable(Path::new(entry))).cloned().ok_or_else(|| match found {
                Some(found) => format!("`execution.process_allow` of this host does not list {found}"),
                None => format!(
                    "there is no `{}` on the PATH of this host, or in its `execution.process_allow`",
                    shown(name)
                ),
            })
        }
    }
}

/// Relative directories are left out, because they would depend on the working directory.
pub(crate) fn on_path(name: &str, path: &str) -> Option<String> {
    let directories = path.split(':').map(Path::new).filter(|directory| directory.is_absolute());
    let found = directories.map(|directory| directory.join(name)).find(|file| is_executable(file))?;
    found.into_os_string().into_string().ok()
}

fn is_executable(file: &Path) -> bool {
    file.metadata().is_ok_and(|found| found.is_file() && found.permissions().mode() & 0o111 != 0)
}

/// Whether two files are in one directory, as those of `/bin` and `/usr/bin` often are. A link to a program is another
/// program: that of a virtual environment loads other code.
fn is_same_place(one: &str, other: &str) -> bool {
    let [one, other] = [one, other].map(|file| Path::new(file).parent()?.canonicalize().ok());
    one.is_some() && one == other
}

/// Converts a result file of `name=value` lines to a JSON object. A file that is JSON stays as it is.
pub(crate) fn result_json(text: &str) -> Result<String, String> {
    if json::parse(text.as_bytes()).is_ok() || text.trim_start().starts_with(['{', '[']) {
        return Ok(text.to_owned());
    }

    let is_name = |name: &str| {
        !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte))
    };
    let mut fields = BTreeMap::new();
    let mut lines = (1..).zip(text.lines());
    while let Some((number, line)) = lines.next() {
        if let Some((name, value)) = line.split_once('=').filter(|(name, _)| is_name(name)) {
            fields.insert(name, typed(value));
        } else if let Some((name, end)) = line.split_once("<<").filter(|(name, _)| is_name(name)) {
            let mut is_closed = false;
            let block = lines.by_ref().map(|(_, line)| line).take_while(|line| {
                is_closed = *line == end;
                !is_closed
            });
            fields.insert(name, typed(&block.collect::<Vec<_>>().join("\n")));
            if !is_closed {
                return Err(format!("line {number} begins a value that no line `{}` ends", shown(end)));
            }
        } else if !line.trim().is_empty() {
            return Err(format!(
                "line {number} is not `name=value`; write a value of several lines between `name<<END` and `END`"
            ));
        }
    }
    let fields: Vec<String> =
        fields.iter().map(|(name, value)| format!("{}:{value}", quoted(name))).collect();
    Ok(format!("{{{}}}", fields.join(",")))
}

/// A value as JSON text. It is a string unless it would be written back as the same text, apart from spaces between its parts.
fn typed(value: &str) -> String {
    let node = json::parse(value.as_bytes()).ok().filter(|node| match node.shape() {
        Shape::Text => false,
        Shape::Number => value.parse::<serde_json::Number>().is_ok_and(|number| number.to_string() == value),
        _ => value.trim() == value,
    });
    node.map_or_else(|| quoted(value), json::Node::compact)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_container_stops_at_an_unset_variable_with_and_without_bash() {
        let directory = tempfile::tempdir().expect("a directory");
        std::os::unix::fs::symlink("/bin/sh", directory.path().join("sh")).expect("a link");
        let script = Script::new("echo \"/srv/$CUSTOMER\"", InterpreterSource::Default);
        let file = directory.path().join("file");
        std::fs::write(&file, script_file(&script, Path::new("/dev/null"))).expect("written");

        for path in [Path::new(STANDARD_PATH), directory.path()] {
            let succeeds = |interpreter: &[String]| {
                let words = script_command(&script, interpreter, &file);
                let output =
                    std::process::Command::new("/bin/sh").args(&words[1..]).env("PATH", path).output();
                output.expect("sh").status.success()
            };
            assert!(!succeeds(&Script::DEFAULT_INTERPRETER.map(String::from)) && succeeds(&["bash".into()]));
        }
    }

    #[test]
    fn a_value_is_json_only_if_it_reads_back_as_the_same_text() {
        for json in ["7", "-1.5", "true", "null", "[1,\"a\"]", r#"{"b":1,"a":2}"#] {
            assert_eq!(result_json(&format!("x={json}\n")), Ok(format!(r#"{{"x":{json}}}"#)));
        }
        assert_eq!(typed(r#"["a b", {"c": 1.10}]"#), r#"["a b",{"c":1.10}]"#);
        for text in ["007", "1.10", "1e3", " 7", "", "a=b", "\"q\"", "123456789012345678901234567890"] {
            assert_eq!(result_json(&format!("x={text}\r\n")), Ok(format!(r#"{{"x":{}}}"#, quoted(text))));
        }
    }

    #[test]
    fn a_result_has_the_last_value_of_each_name_and_no_stray_lines() {
        assert_eq!(result_json("a=1\n\nb<<END\nx=\ny\nEND\na=2\n").as_deref(), Ok(r#"{"a":2,"b":"x=\ny"}"#));
        assert_eq!(result_json("[1, 2]").as_deref(), Ok("[1, 2]"));
        assert!(result_json("a=1\nrest of it\n").is_err_and(|error| error.starts_with("line 2 ")));
        assert!(result_json("a<<END\nx\n").is_err_and(|error| error.starts_with("line 1 ")));
    }

    #[test]
    fn the_host_must_allow_the_interpreter_that_the_path_leads_to() {
        let directory = tempfile::tempdir().expect("a directory");
        let own = directory.path().to_str().expect("UTF-8");
        std::os::unix::fs::symlink("/bin/sh", directory.path().join("sh")).expect("a link");
        let find = |own_path, listed: &str| {
            find_interpreter("sh", own_path, "/bin", &ProcessPolicy::Listed(vec![listed.to_owned()]))
        };

        assert_eq!(find(None, "/bin/sh").as_deref(), Ok("/bin/sh"));
        assert_eq!(find(None, &format!("{own}/sh")), Ok(format!("{own}/sh")));
        assert!(find(Some(own), "/bin/sh").is_err_and(|error| error.contains(own)));
        assert!(find(None, "/usr/bin/env").is_err_and(|error| error.contains("does not list /bin/sh")));
    }
}
