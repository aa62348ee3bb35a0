//! Writes merged results as `JUnit` XML.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use escapement_executor::junit::{CaseCounts, CaseStatus};

use super::merging::{ExecutionTests, MergedCase};

const QUARANTINE_MARK: &str = r#"<properties><property name="quarantined" value="true"/></properties>"#;

/// Escapes text for an attribute or an element. XML has no way to write most control characters.
fn escaped(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for character in text.chars() {
        match character {
            '&' | '<' | '>' | '"' | '\t' | '\n' | '\r' => _ = write!(escaped, "&#{};", u32::from(character)),
            '\0'..' ' | '\u{fffe}' | '\u{ffff}' => escaped.push(char::REPLACEMENT_CHARACTER),
            other => escaped.push(other),
        }
    }
    escaped
}

fn totals(cases: &[&MergedCase], errors: usize) -> String {
    let counts: CaseCounts = cases.iter().map(|case| case.status).collect();
    let time = seconds(cases.iter().filter_map(|case| case.duration_ms).fold(0, u64::saturating_add));
    let CaseCounts { failed, skipped, .. } = counts;
    format!(
        r#"tests="{}" failures="{failed}" errors="{errors}" skipped="{skipped}" time="{time}""#,
        counts.total() + errors
    )
}

fn seconds(millis: u64) -> String {
    format!("{}.{:03}", millis / 1_000, millis % 1_000)
}

impl MergedCase {
    /// Its step and matrix item, followed by the suites in its full name.
    fn suite(&self) -> String {
        let own = format!(" > {}", self.name.strip_prefix("test::").unwrap_or(&self.name));
        let end = self.full_name.rfind(&own).or_else(|| self.full_name.rfind(&format!(" > {}", self.name)));
        let names = [self.source.label(), self.full_name[..end.unwrap_or(0)].to_owned()];
        names.into_iter().filter(|name| !name.is_empty()).collect::<Vec<_>>().join(" > ")
    }

    fn element(&self, is_quarantined: bool) -> String {
        // The parameters of a case may contain the separator.
        let split = self.name[..self.name.find(['[', '(', ' ']).unwrap_or(self.name.len())].rfind("::");
        let (class, name) = split.map_or(("", &*self.name), |at| (&self.name[..at], &self.name[at + 2..]));
        let time =
            self.duration_ms.map(|millis| format!(r#" time="{}""#, seconds(millis))).unwrap_or_default();
        let start = format!(r#"    <testcase classname="{}" name="{}"{time}"#, escaped(class), escaped(name));
        let tag = match self.status {
            CaseStatus::Passed => return format!("{start}/>\n"),
            CaseStatus::Failed => "failure",
            CaseStatus::Flaky => "flakyFailure",
            CaseStatus::Skipped => "skipped",
        };
        let text = self.message.as_deref().unwrap_or_default();
        let summary = escaped(text.lines().next().unwrap_or_default());
        let mark = if is_quarantined { QUARANTINE_MARK } else { "" };
        format!("{start}>{mark}<{tag} message=\"{summary}\">{}</{tag}></testcase>\n", escaped(text))
    }
}

impl ExecutionTests {
    /// One report with every case in its final state. A suite without a name is named `fallback`, and the failed cases
    /// in `quarantined` get the property of that name.
    #[must_use]
    pub fn to_junit(&self, fallback: &str, quarantined: &[MergedCase]) -> String {
        let all: Vec<&MergedCase> = self.cases.iter().collect();
        let mut suites: BTreeMap<String, Vec<&MergedCase>> = BTreeMap::new();
        all.iter().for_each(|case| suites.entry(case.suite()).or_default().push(case));
        let mut xml = format!(
            "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n<testsuites {}>\n",
            totals(&all, self.gaps.len())
        );
        for problem in &self.problems {
            _ = writeln!(xml, "  <!-- {} -->", escaped(problem).replace('-', "\u{2010}"));
        }
        for (name, mut cases) in suites {
            cases.sort_by_key(|case| &case.full_name);
            let name = escaped(if name.is_empty() { fallback } else { &name });
            _ = writeln!(xml, "  <testsuite name=\"{name}\" {}>", totals(&cases, 0));
            xml.extend(cases.iter().map(|case| case.element(quarantined.contains(case))));
            xml += "  </testsuite>\n";
        }
        // Readers of the report would otherwise take a crashed step for a success.
        if !self.gaps.is_empty() {
            _ = writeln!(xml, "  <testsuite name=\"missing results\" {}>", totals(&[], self.gaps.len()));
            for gap in self.gaps.iter().map(|gap| escaped(gap)) {
                _ = writeln!(xml, "    <testcase name=\"{gap}\"><error message=\"{gap}\"/></testcase>");
            }
            xml += "  </testsuite>\n";
        }
        xml + "</testsuites>\n"
    }
}
