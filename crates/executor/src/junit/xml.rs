//! A streaming reader of `JUnit` XML.
//!
//! The format has no specification, so only the elements on which the common runners agree are interpreted.
//! Their totals are only compared with the cases. Invariants: no entity is expanded and no other file is opened. Time is linear
//! in the input, and memory is bounded by [`EVENT_BYTES_MAX`].

use std::io::{self, BufReader, Read};

use encoding_rs::{Encoding, UTF_8};
use encoding_rs_io::DecodeReaderBytesBuilder;
use quick_xml::escape::resolve_xml_entity;
use quick_xml::events::{BytesRef, BytesStart, Event};
use quick_xml::{Reader, XmlVersion};

use super::collector::Collector;
use super::names::undated;
use super::results::CaseStatus;
use super::suites::{ATTRIBUTES, Runner, Suites};

/// Maximum size of one tag, or of one run of text, which the parser holds in memory.
const EVENT_BYTES_MAX: u64 = 32 << 20;
/// Maximum nesting of elements.
const DEPTH_MAX: usize = 64;
/// Bytes of a failure's text that are collected.
pub(super) const TEXT_BYTES_MAX: usize = 8 * 1024;
/// Bytes at the start of a file in which its XML declaration is searched.
const DECLARATION_BYTES_MAX: u64 = 1_024;
/// The name of the case that stands for a `failure` or `error` of a suite itself.
pub(super) const SUITE_CASE: &str = "(suite)";
/// Bytes of the path in a `file` attribute.
const FILE_BYTES_MAX: usize = 500;
/// The name of a case that has none.
const UNNAMED_CASE: &str = "(unnamed)";

/// One `testcase` element, or a failure of a suite. Its texts are not masked.
#[derive(Debug)]
pub(super) struct Entry {
    pub(super) name: String,
    /// Its name after those of its suites.
    pub(super) full_name: String,
    pub(super) runner: Runner,
    /// Its Playwright project, if its full name starts with that.
    pub(super) project: Option<String>,
    /// The file that it or its suite names.
    pub(super) file: Option<String>,
    /// Whether it is written as jest-junit writes a `todo`.
    pub(super) may_be_todo: bool,
    /// Whether it is expected to fail, so that a failure does not count.
    is_todo: bool,
    pub(super) status: CaseStatus,
    pub(super) duration_ms: Option<u64>,
    /// The `message` attribute of the element that decided the status.
    pub(super) summary: String,
    /// The text of that element, truncated to about [`TEXT_BYTES_MAX`].
    pub(super) text: String,
}

impl Entry {
    /// pytest writes an empty element for the case in which it was interrupted.
    fn is_interrupted(&self) -> bool {
        self.runner == Runner::Pytest && self.status == CaseStatus::Passed && self.name == UNNAMED_CASE
    }
}

/// Passes the cases of a report to `collector`, and returns the first total that differs from its cases.
///
/// # Errors
/// Why the rest of the report cannot be read. The cases before that point have been passed.
pub(super) fn read(mut file: impl Read, collector: &mut Collector) -> Result<Option<String>, String> {
    let mut head = Vec::new();
    file.by_ref().take(DECLARATION_BYTES_MAX).read_to_end(&mut head).map_err(|error| error.to_string())?;
    // A byte order mark overrides the declaration. Invalid bytes are replaced.
    let decoded = DecodeReaderBytesBuilder::new()
        .encoding(Some(encoding_of(&head)?))
        .bom_override(true)
        .strip_bom(true)
        .build(io::Cursor::new(head).chain(file));
    let mut reader = Reader::from_reader(BufReader::new(decoded).take(EVENT_BYTES_MAX));
    reader.config_mut().expand_empty_elements = true;
    // Test output often reaches reports with an unescaped `&`.
    reader.config_mut().allow_dangling_amp = true;
    let mut document = Document::default();
    let mut buffer = Vec::new();
    loop {
        buffer.clear();
        reader.get_mut().set_limit(EVENT_BYTES_MAX);
        let position = reader.buffer_position();
        let event = reader.read_event_into(&mut buffer);
        if reader.get_ref().limit() == 0 {
            return Err(format!("the text at byte {position} is larger than {} MiB", EVENT_BYTES_MAX >> 20));
        }
        let accepted = match event {
            Ok(Event::Eof) => return document.finish(),
            Ok(event) => document.accept(&event, collector),
            Err(error) => Err(format!("invalid XML: {error}")),
        };
        accepted.map_err(|error| format!("{error} (at byte {position})"))?;
    }
}

/// The encoding of a file without a byte order mark (XML 1.0, appendix F).
fn encoding_of(head: &[u8]) -> Result<&'static Encoding, String> {
    match head {
        [b'<', 0, ..] => return Ok(encoding_rs::UTF_16LE),
        [0, b'<', ..] => return Ok(encoding_rs::UTF_16BE),
        _ => {}
    }
    let Ok(Event::Decl(declaration)) = Reader::from_reader(head).read_event() else { return Ok(UTF_8) };
    let Some(Ok(label)) = declaration.encoding() else { return Ok(UTF_8) };
    // A declaration that is readable as ASCII is not UTF-16, whatever it says.
    Encoding::for_label_no_replacement(label.as_bytes())
        .map(Encoding::output_encoding)
        .ok_or_else(|| format!("the encoding `{}` is not supported", label.escape_default()))
}

/// The position in a report.
#[derive(Default)]
struct Document {
    depth: usize,
    has_root: bool,
    /// The open `testcase`, with its depth.
    case: Option<(usize, Entry)>,
    /// Whether the open child of the case is the one that decided its status.
    is_in_cause: bool,
    suites: Suites,
    /// Whether `case` is a failure of a suite.
    is_in_suite_failure: bool,
}

impl Document {
    fn accept(&mut self, event: &Event<'_>, collector: &mut Collector) -> Result<(), String> {
        match event {
            Event::Start(element) => return self.open(element),
            Event::End(_) => {
                let depth = self.depth;
                let closed = self.case.take_if(|(at, _)| *at == depth);
                if let Some((_, entry)) = closed.filter(|(_, entry)| !entry.is_interrupted()) {
                    if !std::mem::take(&mut self.is_in_suite_failure) {
                        self.suites.count_case();
                    }
                    self.suites.failures += usize::from(entry.status.has_failed() || entry.is_todo);
                    collector.add(entry);
                }
                if let Some((declared, listed)) = self.suites.totals_at(depth) {
                    collector.suite_times.push(self.suites.millis());
                    self.suites.close(depth, collector.end_suite(declared, listed));
                }
                self.depth = depth.saturating_sub(1);
            }
            Event::Text(text) => self.append(text),
            Event::CData(text) => self.append(text),
            Event::GeneralRef(reference) => self.append(&resolved(reference)),
            Event::DocType(declaration) if declaration.contains("<!ENTITY") => {
                return Err("it declares XML entities, which are not supported".into());
            }
            _ => {}
        }
        Ok(())
    }

    fn open(&mut self, element: &BytesStart<'_>) -> Result<(), String> {
        self.depth += 1;
        if self.depth > DEPTH_MAX {
            return Err(format!("elements are nested more than {DEPTH_MAX} deep"));
        }
        let name = element.local_name();
        match (&mut self.case, name.as_ref()) {
            (None, "testsuites" | "testsuite") => {
                self.has_root = true;
                let position = |name: &str| {
                    element
                        .attributes()
                        .with_checks(false)
                        .map_while(Result::ok)
                        .position(|it| it.key.as_ref() == name)
                };
                let is_playwright_style =
                    position("errors").is_none_or(|errors| Some(errors) > position("time"));
                self.suites.open(
                    self.depth,
                    attributes(element, ATTRIBUTES).unwrap_or_default(),
                    is_playwright_style,
                );
            }
            (None, _) if self.depth == 1 => {
                return Err("it is not JUnit XML: the root element is not testsuites or testsuite".into());
            }
            (None, "testcase") => self.case = Some((self.depth, entry(element, &self.suites)?)),
            (None, "property") if attributes(element, ["name"]).is_ok_and(|[name]| name == "go.version") => {
                self.suites.mark_as_go();
            }
            (None, "failure" | "error") => {
                if let Some(suite) = self.suites.name_at(self.depth - 1) {
                    self.case = Some((self.depth, suite_failure(suite, element, &self.suites)?));
                    self.is_in_suite_failure = true;
                }
            }
            (Some((at, entry)), child) if *at + 1 == self.depth => {
                let status = match child {
                    "failure" | "error" => Some(CaseStatus::Failed),
                    // Surefire and nextest write these for a case that passed when they repeated it.
                    "flakyFailure" | "flakyError" => Some(CaseStatus::Flaky),
                    "skipped" => Some(CaseStatus::Skipped),
                    _ => None,
                };
                // Node.js reports the failure of a `todo` beside its `skipped`.
                let is_todo = child == "skipped" && attributes(element, ["type"])?[0] == "todo";
                let is_first = entry.summary.is_empty() && entry.text.is_empty();
                let decides = |status: &CaseStatus| {
                    entry.status == CaseStatus::Passed
                        || *status < entry.status
                        || *status == entry.status && is_first
                };
                let status = status.filter(|status| is_todo || !entry.is_todo && decides(status));
                entry.is_todo |= is_todo;
                self.is_in_cause = status.is_some();
                if let Some(status) = status {
                    let [summary] = attributes(element, ["message"])?;
                    (entry.status, entry.summary, entry.text) = (status, summary, String::new());
                }
            }
            // jest-junit can be configured to write Jest's own status.
            (Some((_, entry)), "property") => {
                let [name, value] = attributes(element, ["name", "value"]).unwrap_or_default();
                if name == "status"
                    && value == "todo"
                    && entry.may_be_todo
                    && entry.status == CaseStatus::Passed
                {
                    (entry.status, entry.summary) = (CaseStatus::Skipped, value);
                }
            }
            // Captured output follows the text of a repeated run.
            (Some(_), "system-out" | "system-err") => self.is_in_cause = false,
            _ => {}
        }
        Ok(())
    }

    fn append(&mut self, text: &str) {
        let Some((at, entry)) = &mut self.case else { return };
        let is_cause = self.is_in_suite_failure || (self.is_in_cause && self.depth > *at);
        if is_cause && entry.text.len() < TEXT_BYTES_MAX {
            entry.text.push_str(&text[..text.ceil_char_boundary(TEXT_BYTES_MAX - entry.text.len())]);
        }
    }

    fn finish(self) -> Result<Option<String>, String> {
        match (self.has_root, self.depth) {
            (false, _) => Err("it is empty or not XML".into()),
            (true, 0) => Ok(self.suites.mismatch),
            (true, _) => Err("it ends before its elements are closed".into()),
        }
    }
}

fn entry(element: &BytesStart<'_>, suites: &Suites) -> Result<Entry, String> {
    let [class, own, time, status, result, file] =
        attributes(element, ["classname", "name", "time", "status", "result", "file"])?;
    let file = Some(&*file).filter(|file| !file.is_empty()).or(suites.file());
    let (class, own) = (class.trim(), own.trim());
    // jest-junit repeats the name as the class name.
    let name = match (class, own) {
        ("", "") => UNNAMED_CASE.to_owned(),
        ("", name) | (name, "") => name.to_owned(),
        (class, name) if class == name => name.to_owned(),
        (class, name) => format!("{class}::{name}"),
    };
    // CTest and GoogleTest use attributes, with or without an element.
    let has = |words: &[&str]| {
        words.iter().any(|word| [&status, &result].iter().any(|it| it.eq_ignore_ascii_case(word)))
    };
    let status = if has(&["fail", "failed", "failure", "error"]) {
        CaseStatus::Failed
    } else if has(&["disabled", "notrun", "skipped", "suppressed", "ignored"]) {
        CaseStatus::Skipped
    } else {
        CaseStatus::Passed
    };

    // Node.js gives every case the class name `test`.
    let full_name = suites.full_name(if class == "test" && !own.is_empty() { own } else { &name });
    let full_name = undated(&full_name, &name).unwrap_or(full_name);
    // With `includeProjectInTestName`, the name has the project already.
    let project = suites.project(class).filter(|project| !own.starts_with(&format!("[{project}] ")));
    Ok(Entry {
        full_name: project.map(|project| format!("[{project}] > {full_name}")).unwrap_or(full_name),
        project: project.map(str::to_owned),
        file: file.filter(|file| file.len() <= FILE_BYTES_MAX).map(str::to_owned),
        may_be_todo: time == "0" && suites.is_jest(class, own),
        name,
        runner: suites.runner(class),
        is_todo: false,
        status,
        duration_ms: millis(&time),
        summary: String::new(),
        text: String::new(),
    })
}

fn suite_failure(suite: &str, element: &BytesStart<'_>, suites: &Suites) -> Result<Entry, String> {
    let [summary] = attributes(element, ["message"])?;
    let name = if suite.is_empty() { SUITE_CASE.to_owned() } else { format!("{suite}::{SUITE_CASE}") };
    Ok(Entry {
        full_name: suites.full_name(&name),
        name,
        runner: Runner::UniqueNames,
        project: None,
        file: None,
        may_be_todo: false,
        is_todo: false,
        status: CaseStatus::Failed,
        duration_ms: None,
        summary,
        text: String::new(),
    })
}

/// The values of these attributes. A missing one is empty.
fn attributes<const N: usize>(element: &BytesStart<'_>, names: [&str; N]) -> Result<[String; N], String> {
    let mut values = [const { String::new() }; N];
    for attribute in element.attributes().with_checks(false) {
        let attribute = attribute.map_err(|error| format!("invalid XML: {error}"))?;
        if let Some(index) = names.iter().position(|name| *name == attribute.key.as_ref()) {
            // An unknown reference stays as it was written.
            let value = attribute.normalized_value(XmlVersion::Implicit1_0);
            values[index] = value.unwrap_or_else(|_| attribute.value.clone()).into_owned();
        }
    }
    Ok(values)
}

/// The text of a character reference or predefined entity. Any other reference stays as it was written.
fn resolved(reference: &BytesRef<'_>) -> String {
    if let Ok(Some(character)) = reference.resolve_char_ref() {
        return character.into();
    }
    let name: &str = reference;
    resolve_xml_entity(name).map_or_else(|| format!("&{name};"), str::to_owned)
}

/// Converts seconds to milliseconds. Surefire groups thousands with commas; other writers use a decimal comma.
pub(super) fn millis(seconds: &str) -> Option<u64> {
    let seconds = seconds.trim().replace(',', if seconds.contains('.') { "" } else { "." });
    let duration = std::time::Duration::try_from_secs_f64(seconds.parse::<f64>().ok()? + 0.000_5).ok()?;
    u64::try_from(duration.as_millis()).ok()
}
