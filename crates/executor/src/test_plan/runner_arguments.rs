//! The arguments with which a test runner leaves out the quarantined cases, or runs only those.
//!
//! Invariants: no argument has white space, so a script needs no quotes. A case is left out only if no other known case would
//! be left out with it.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::io;
use std::path::Path;

use crate::junit::{is_stand_in, numbered};

const PLUGIN: &str = "escapement_quarantine";
/// Playwright compares a title together with its tags.
const TAGS: &str = r"(?:\x20@\S+)*";

/// A test runner whose arguments are known.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Runner {
    /// pytest 8.4 or later.
    Pytest,
    /// Jest, with jest-junit's default names.
    Jest,
    /// Mocha, with `xunit` or mocha-junit-reporter.
    Mocha,
    /// Playwright Test.
    Playwright,
    /// Maven's Surefire.
    Maven,
    /// `go test` 1.20 or later.
    Go,
}

/// What a call of the command prints.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Arguments {
    /// One argument in each line.
    pub lines: String,
    /// One line for each quarantined case that stays in the suite.
    pub warnings: String,
}

/// A regular expression for exactly this text, in JavaScript and in Go.
fn literal(text: &str) -> String {
    let mut pattern = String::new();
    for character in text.chars() {
        let _ = match character {
            '_' | '0'..='9' | 'a'..='z' | 'A'..='Z' => write!(pattern, "{character}"),
            '\0'..='\x7f' => write!(pattern, r"\x{:02x}", u32::from(character)),
            _ => write!(pattern, "{character}"),
        };
    }
    pattern
}

/// As [`literal`], for a name in which a report has put `separator` between titles. A title may have it too.
fn joined(name: &str, separator: &str, between: &str) -> String {
    Vec::from_iter(name.split(separator).map(literal))
        .join(&format!(r"(?:{between}\x20|{})", literal(separator)))
}

impl Runner {
    /// Each runner, with its name in `--for`.
    pub const ALL: [(&'static str, Self); 6] = [
        ("pytest", Self::Pytest),
        ("jest", Self::Jest),
        ("mocha", Self::Mocha),
        ("playwright", Self::Playwright),
        ("maven", Self::Maven),
        ("go", Self::Go),
    ];

    /// How the runner selects the case with this full name; `None` if it is no case of this runner. Cases that the runner
    /// cannot tell apart have the same.
    fn selector(self, full_name: &str) -> Option<String> {
        let name = numbered(full_name).0;
        let (owner, own) = name.split_once("::").unwrap_or(("", name));
        match self {
            Self::Pytest => Some(full_name.to_owned()),
            // Its pattern ignores case. The suite is the first `describe`, which only a title without one lacks.
            Self::Jest => {
                let title =
                    name.split_once(" > ").map(|(_, title)| format!("|{}", literal(&title.to_lowercase())));
                Some(literal(&name.to_lowercase()) + &title.unwrap_or_default())
            }
            Self::Mocha => {
                // mocha-junit-reporter writes the title first, and then the full title.
                let title = owner.rsplit(" > ").next().unwrap_or(owner);
                Some(if !title.is_empty() && own.ends_with(&format!(" {title}")) {
                    literal(own)
                } else {
                    joined(name, "::", "")
                })
            }
            Self::Playwright => {
                let (project, file) =
                    owner.strip_prefix('[').and_then(|it| it.split_once("] > ")).unwrap_or(("", owner));
                let titles = Vec::from_iter(own.split(" › ").map(literal)).join(&format!(r"{TAGS}\x20"));
                (!file.is_empty())
                    .then(|| format!(r"{}\x20?{}{TAGS}\x20{titles}", literal(project), literal(file)))
            }
            Self::Maven => {
                let class = owner.rsplit(" > ").next().unwrap_or(owner);
                // JUnit 5 appends the types of a method, and cannot select one of its invocations.
                let method = own.split('(').next().filter(|method| !method.contains('[')).unwrap_or(own);
                let is_plain = |it: char| it.is_alphanumeric() || "_$[]".contains(it);
                let method: String = method.chars().map(|it| if is_plain(it) { it } else { '?' }).collect();
                let is_class = !class.is_empty() && class.chars().all(|it| is_plain(it) || it == '.');
                (is_class && !method.is_empty()).then(|| format!("{class}#{method}"))
            }
            Self::Go => {
                Some(Vec::from_iter(own.split('/').map(|part| format!("^{}$", literal(part)))).join("/"))
            }
        }
    }

    /// The arguments that leave out the `quarantined` cases or, if `is_only`, all others. `known` are the cases that the
    /// suite has run lately, and `directory` is where the runner finds the files of [`write_plugin`].
    #[must_use]
    pub fn arguments(
        self,
        quarantined: &[String],
        known: &[&str],
        is_only: bool,
        directory: &Path,
    ) -> Arguments {
        let mut found = Arguments::default();
        let mut selectors = BTreeSet::new();
        let is_other =
            |name: &&&str| !is_only && !quarantined.is_empty() && !quarantined.iter().any(|it| it == **name);
        let others: Vec<(&str, String)> =
            known.iter().filter(is_other).filter_map(|name| Some((*name, self.selector(name)?))).collect();
        for case in quarantined {
            // Go fails a test with its subtest, so both are quarantined. Its other subtests must still run.
            let is_parent = self == Self::Go
                && quarantined
                    .iter()
                    .any(|it| it.strip_prefix(case).is_some_and(|rest| rest.starts_with('/')));
            let Some(selector) = self.selector(case).filter(|_| !is_parent && !is_stand_in(case, None))
            else {
                continue;
            };
            let shares = |other: &str| {
                other == selector
                    || self == Self::Jest
                        && other.split('|').any(|it| selector.split('|').any(|own| own == it))
            };
            if let Some((other, _)) = others.iter().find(|(_, other)| shares(other)) {
                let _ = writeln!(
                    found.warnings,
                    "warning: `{case}` is not left out, because the runner would also leave out `{other}`; rename one of them"
                );
            } else {
                selectors.insert(selector);
            }
        }

        let selectors = Vec::from_iter(selectors);
        let any = if selectors.is_empty() { "(?!)".to_owned() } else { selectors.join("|") };
        let arguments = match (self, is_only) {
            _ if selectors.is_empty() && !is_only => Vec::new(),
            (Self::Pytest, _) => {
                let mut all =
                    vec![format!("--override-ini=pythonpath={}", directory.display()), format!("-p{PLUGIN}")];
                all.extend(is_only.then(|| "--only-quarantined".to_owned()));
                all
            }
            (Self::Jest, false) => vec![format!("--testNamePattern=^(?!(?:{any})$)")],
            (Self::Jest, true) => vec![format!("--testNamePattern=^(?:{any})$")],
            (Self::Mocha, false) => vec![format!("--grep=^(?!(?:{any})$)")],
            (Self::Mocha, true) => vec![format!("--grep=^(?:{any})$")],
            (Self::Playwright, _) => {
                let option = if is_only { "grep" } else { "grep-invert" };
                vec![format!(r"--{option}=/^\s*(?:{any}){TAGS}$/"), "--pass-with-no-tests".into()]
            }
            (Self::Maven, _) => {
                let patterns =
                    if is_only { selectors.join(",") } else { format!("!{}", selectors.join(",!")) };
                let patterns = if patterns.is_empty() { "NoCaseIsQuarantined" } else { &patterns };
                vec![
                    format!("-Dtest={patterns}"),
                    "-DfailIfNoTests=false".into(),
                    "-Dsurefire.failIfNoSpecifiedTests=false".into(),
                ]
            }
            (Self::Go, false) => vec![format!("-skip={any}")],
            (Self::Go, true) => vec![format!("-run={}", if selectors.is_empty() { "^$" } else { &any })],
        };
        found.lines = arguments.into_iter().map(|argument| argument + "\n").collect();
        found
    }
}

/// Writes the files through which pytest selects these cases, with `write`.
///
/// # Errors
/// Those of `write`, which takes a file's name and its content.
pub fn write_plugin(quarantined: &[String], write: &dyn Fn(&str, &str) -> io::Result<()>) -> io::Result<()> {
    write(&format!("{PLUGIN}.py"), include_str!("escapement_quarantine.py"))?;
    write(&format!("{PLUGIN}.json"), &serde_json::Value::from(quarantined).to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn arguments(runner: Runner, quarantined: &[&str], known: &[&str], is_only: bool) -> Arguments {
        runner.arguments(
            &Vec::from_iter(quarantined.iter().map(|name| (*name).to_owned())),
            known,
            is_only,
            "/files".as_ref(),
        )
    }

    #[test]
    fn a_case_stays_in_the_suite_if_another_would_be_left_out_with_it() {
        for (runner, case, other) in [
            (Runner::Jest, "cart pays", "Cart pays"),
            (Runner::Jest, "cart > loads", "stock > loads"),
            (Runner::Mocha, "cart::pays", "cart::pays (2)"),
            (Runner::Maven, "a.CartTest::pays(String)[1]", "a.CartTest::pays(String)[2]"),
            (Runner::Go, "acme.example/shop::TestPay", "acme.example/bank::TestPay"),
        ] {
            let found = arguments(runner, &[case], &[case, other], false);
            assert!(found.lines.is_empty() && found.warnings.contains(other), "{found:?}");
            assert_ne!(arguments(runner, &[case, other], &[case, other], false).lines, "", "{case}");
        }
    }

    #[test]
    fn an_empty_quarantine_leaves_out_nothing_and_selects_nothing() {
        for (name, runner) in Runner::ALL {
            assert_eq!(arguments(runner, &[], &["a::b"], false), Arguments::default(), "{name}");
            assert_ne!(arguments(runner, &[], &["a::b"], true).lines, "", "{name}");
            assert!(!arguments(runner, &["a::b c\t$(d)"], &[], false).lines.contains([' ', '\t']), "{name}");
        }
    }

    #[test]
    fn go_skips_a_subtest_without_its_siblings() {
        let found =
            arguments(Runner::Go, &["shop::TestPay", "shop::TestPay/zero"], &["shop::TestPay/one"], false);
        assert_eq!(found.lines, "-skip=^TestPay$/^zero$\n");
    }
}
