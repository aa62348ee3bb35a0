//! The suites around the current element of a report: the names that they give a case, and their totals.

use super::names::is_implied;

/// The attributes of a suite that are read.
pub(super) const ATTRIBUTES: [&str; 7] = ["name", "tests", "failures", "errors", "hostname", "time", "file"];
/// Bytes of the names of all open suites. Further names are left out, because they are copied for each case.
const NAMES_BYTES_MAX: usize = 900;
/// The extensions of Playwright's test files.
const SCRIPT_EXTENSIONS: [&str; 8] = ["js", "mjs", "cjs", "jsx", "ts", "mts", "cts", "tsx"];

/// What a second entry with the same name means in a runner's reports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Runner {
    /// As [`Self::UniqueNames`]. pytest-rerunfailures writes a failure that it repeats like a pass.
    Pytest,
    /// Go: no two tests have the same name, so it is the same case.
    UniqueNames,
    /// A rerun if the first has failed, and otherwise another case.
    Gradle,
    /// Another case.
    Other,
}

/// An open `testsuites` or `testsuite` element.
#[derive(Default)]
struct Suite {
    depth: usize,
    name: String,
    declared: Option<usize>,
    /// Its cases at any depth, and the cases and suites directly in it.
    cases: usize,
    children: usize,
    declares_failure: bool,
    /// The failures in the report before it.
    earlier_failures: usize,
    host: String,
    /// See [`Suites::open`].
    is_playwright_style: bool,
    is_go: bool,
    /// Its own time, unless it contains suites.
    millis: Option<u64>,
    file: String,
}

#[derive(Default)]
pub(super) struct Suites {
    open: Vec<Suite>,
    /// The cases so far that have failed, or are expected to.
    pub(super) failures: usize,
    /// The first total that differs from the cases.
    pub(super) mismatch: Option<String>,
}

impl Suites {
    /// Starts a suite with the values of its [`ATTRIBUTES`]. `is_playwright_style` says that it has no `errors` before its
    /// `time`, which Vitest has. Their suites are alike otherwise, but only Playwright's `hostname` is not a host.
    pub(super) fn open(
        &mut self,
        depth: usize,
        [name, tests, failures, errors, host, time, file]: [String; 7],
        is_playwright_style: bool,
    ) {
        let bytes: usize = self.open.iter().map(|suite| suite.name.len()).sum();
        let number = |text: &String| text.trim().parse::<usize>().ok();
        if let Some(parent) = self.open.last_mut() {
            parent.children += 1;
            parent.millis = None;
        }
        self.open.push(Suite {
            depth,
            name: if bytes + name.len() <= NAMES_BYTES_MAX { name.trim().to_owned() } else { String::new() },
            declared: number(&tests),
            declares_failure: [failures, errors].iter().any(|count| number(count) > Some(0)),
            earlier_failures: self.failures,
            host: host[..host.floor_char_boundary(NAMES_BYTES_MAX)].to_owned(),
            is_playwright_style,
            millis: super::xml::millis(&time),
            file,
            ..Suite::default()
        });
    }

    /// The declared and the listed number of cases of the suite at this depth, if there is one.
    pub(super) fn totals_at(&self, depth: usize) -> Option<(Option<usize>, usize)> {
        self.open.last().filter(|suite| suite.depth == depth).map(|suite| (suite.declared, suite.cases))
    }

    /// The time of the innermost suite, unless it contains suites.
    pub(super) fn millis(&self) -> Option<u64> {
        self.open.last()?.millis
    }

    /// The file that the nearest suite names.
    pub(super) fn file(&self) -> Option<&str> {
        self.open.iter().rev().map(|suite| &*suite.file).find(|file| !file.is_empty())
    }

    /// Ends the suite at this depth. Its runner is known to leave `uncounted` of its entries out of the totals.
    pub(super) fn close(&mut self, depth: usize, uncounted: usize) {
        let Some(mut suite) = self.open.pop_if(|it| it.depth == depth) else { return };
        suite.cases = suite.cases.saturating_sub(uncounted);
        self.open.last_mut().into_iter().for_each(|parent| parent.cases += suite.cases);
        // Node.js counts a suite's children, and the others its cases.
        let is_right =
            |declared: &usize| *declared == suite.cases || *declared == suite.children && depth > 1;
        let difference = match suite.declared.filter(|declared| !is_right(declared)) {
            Some(1) => format!("1 test case, but lists {}", suite.cases),
            Some(declared) => format!("{declared} test cases, but lists {}", suite.cases),
            None if suite.declares_failure && self.failures == suite.earlier_failures => {
                "a failure, but lists none".into()
            }
            None => return,
        };
        let subject = if depth == 1 { "the report".into() } else { format!("the suite `{}`", suite.name) };
        self.mismatch.get_or_insert(format!("{subject} declares {difference}"));
    }

    pub(super) fn count_case(&mut self) {
        if let Some(suite) = self.open.last_mut() {
            suite.cases += 1;
            suite.children += 1;
        }
    }

    pub(super) fn mark_as_go(&mut self) {
        self.open.last_mut().into_iter().for_each(|suite| suite.is_go = true);
    }

    /// The name of the innermost suite, if it is at this depth.
    pub(super) fn name_at(&self, depth: usize) -> Option<&str> {
        self.open.last().filter(|suite| suite.depth == depth).map(|suite| &*suite.name)
    }

    /// A case's name after those of its suites, except for those that it begins with.
    pub(super) fn full_name(&self, name: &str) -> String {
        let suites = self.open.iter().map(|suite| &*suite.name).filter(|suite| !is_implied(suite, name));
        suites.chain([name]).collect::<Vec<_>>().join(" > ")
    }

    /// The Playwright project of a case with this class name.
    pub(super) fn project(&self, class: &str) -> Option<&str> {
        let [root, file] = &self.open[..] else { return None };
        let is_script =
            class.rsplit_once('.').is_some_and(|(_, extension)| SCRIPT_EXTENSIONS.contains(&extension));
        let is_playwright = file.is_playwright_style && !matches!(&*root.name, "vitest tests" | "bun test");
        (is_playwright && is_script && file.name == class && !file.host.is_empty()).then_some(&file.host)
    }

    /// Whether the report has the default name of jest-junit.
    fn is_jest_report(&self) -> bool {
        self.open.first().is_some_and(|root| root.name == "jest tests")
    }

    /// Whether jest-junit has written a case with this class name and name.
    pub(super) fn is_jest(&self, class: &str, name: &str) -> bool {
        matches!(&self.open[..], [_, _] if self.is_jest_report() || class == name)
    }

    /// The runner of a case with this class name.
    pub(super) fn runner(&self, class: &str) -> Runner {
        if self.open.iter().any(|suite| matches!(&*suite.name, "pytest" | "pytest tests")) {
            return Runner::Pytest;
        }
        if self.open.iter().any(|suite| suite.is_go) {
            return Runner::UniqueNames;
        }
        match &self.open[..] {
            [only] if !only.host.is_empty() && only.name == class => Runner::Gradle,
            _ => Runner::Other,
        }
    }
}
