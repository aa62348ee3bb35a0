//! What a program's command and output show about the cases that its reports leave out.
//!
//! Invariant: nothing here turns a failed program into a success.

use std::sync::LazyLock;

use escapement_domain::tasks::action::Action;
use regex::Regex;

/// What runners print when they stop before their last test.
const STOP_MARKS: [&str; 7] = [
    // pytest and pytest-xdist.
    "! stopping after ",
    "Interrupted: stopping after ",
    "! KeyboardInterrupt !",
    "! _pytest.outcomes.Exit",
    "INTERNALERROR> ",
    // cargo-nextest.
    " not run due to ",
    // Playwright.
    "Testing stopped early after ",
];

/// An option that stops a runner silently at its first failure. The short ones mean something else to other programs.
static FAIL_FAST_OPTION: LazyLock<Option<Regex>> = LazyLock::new(|| {
    let long = "--bail|--?fail-?fast|--stop-on-failure|-Dsurefire.skipAfterFailureCount";
    let short = r"(?:mocha|jest)\b[^;|&\n]* -b|(?:xmlrunner|unittest)\b[^;|&\n]* -f";
    Regex::new(&format!(r"(?:(?:^|[^\w-])(?:{long})|{short})\b")).ok()
});

/// The last line of a run of pytest that has filtered out cases.
static DESELECTED_SUMMARY: LazyLock<Option<Regex>> =
    LazyLock::new(|| Regex::new(r"^=* ?(?:[0-9]+ [a-z]+, )*([0-9]+) deselected.* in [0-9.]+s").ok());

/// The cases for which a program has asked `tests quarantined`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Selection {
    WithoutQuarantined,
    OnlyQuarantined,
}

/// What is known about a program's test runner.
#[derive(Debug, Default)]
pub(crate) struct Observed {
    pub(crate) selection: Option<Selection>,
    /// Whether it got no test to run.
    pub(crate) is_idle: bool,
    /// Whether the runner has said that it stopped early, or its command tells it to.
    pub(super) has_stopped: bool,
    /// The number of cases that pytest has filtered out, which its report omits.
    pub(super) deselected: usize,
}

impl Observed {
    pub(crate) fn read_command(&mut self, command: &str) {
        self.has_stopped |=
            FAIL_FAST_OPTION.as_ref().is_some_and(|it| it.is_match(&command.replace("\\\n", "")));
    }

    pub(crate) fn read_line(&mut self, line: &str) {
        self.has_stopped |= STOP_MARKS.iter().any(|mark| line.contains(mark));
        // npm, pnpm and Yarn print the command of a package's script. pytest indents the source line after its `>`.
        if let Some(command) = line.strip_prefix("> ").or_else(|| line.strip_prefix("$ "))
            && !command.starts_with(' ')
        {
            self.read_command(command);
        }
        if line.contains(" deselected")
            && let Some(summary) = DESELECTED_SUMMARY.as_ref().and_then(|it| it.captures(line))
        {
            self.deselected = self.deselected.saturating_add(summary[1].parse().unwrap_or(0));
        }
    }
}

/// The command line of a program or container, and its script.
pub(crate) fn commands_of(action: &Action) -> String {
    let words = match action {
        Action::Process(it) => [std::slice::from_ref(&it.program), &it.args[..]].concat(),
        Action::Container(it, _) => [&it.entrypoint[..], &it.command[..]].concat(),
        _ => Vec::new(),
    };
    format!("{}\n{}", words.join(" "), action.script().map_or("", |script| &script.text))
}
