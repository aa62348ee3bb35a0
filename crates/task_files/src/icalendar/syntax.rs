//! The events of an iCalendar file, with their properties as text.
//!
//! The `icalendar` crate parses each content line. Its parser for whole files is not used, because it reports no
//! line numbers, skips text that is no property, and takes only one `VCALENDAR`.

use escapement_formats::json::shown;
use escapement_formats::text;
use icalendar::parser;

/// The properties that decide the days of an event, and that it can have only once.
const SINGLE_PROPERTIES: [&str; 5] = ["DTSTART", "DTEND", "DURATION", "RECURRENCE-ID", "STATUS"];
/// The properties that add or remove occurrences.
const RECURRENCE_PROPERTIES: [&str; 4] = ["RRULE", "RDATE", "EXRULE", "EXDATE"];
/// The other properties of an event in RFC 5545, 7986, 9073 and 9253.
const DESCRIPTIVE_PROPERTIES: &str = "ATTACH ATTENDEE CATEGORIES CLASS COLOR COMMENT CONCEPT CONFERENCE CONTACT CREATED \
    DESCRIPTION DTSTAMP GEO IMAGE LAST-MODIFIED LINK LOCATION ORGANIZER PRIORITY REFID RELATED-TO REQUEST-STATUS \
    RESOURCES SEQUENCE STRUCTURED-DATA STYLED-DESCRIPTION SUMMARY TRANSP UID URL";
const INCOMPLETE: &str =
    "it is not a complete iCalendar file, which has `BEGIN:VCALENDAR` first and `END:VCALENDAR` last";

#[derive(Default)]
pub(super) struct File {
    pub(super) events: Vec<Event>,
    /// The value of `X-WR-TIMEZONE`.
    pub(super) zone: Option<String>,
}

pub(super) struct Event {
    line: usize,
    properties: Vec<Property>,
}

pub(super) struct Property {
    /// In upper case.
    pub(super) name: String,
    pub(super) value: String,
    /// The parameter `TZID`.
    pub(super) zone: Option<String>,
    /// Whether it has the parameter `RANGE`.
    pub(super) has_range: bool,
}

pub(super) fn parse(bytes: &[u8]) -> Result<File, String> {
    let lines = unfolded(&text::utf8_or_raw(bytes));

    let mut file = File::default();
    // The components that have begun and not ended, outermost first.
    let mut open = Vec::<String>::new();
    for (number, line) in lines {
        // Dates and rules are ASCII, so a wrong encoding can only damage a name.
        let line = String::from_utf8_lossy(&line);
        if open.is_empty() && !line.trim().eq_ignore_ascii_case("BEGIN:VCALENDAR") {
            return Err(INCOMPLETE.into());
        }
        file.add_line(&line, number, &mut open).map_err(|detail| format!("line {number}: {detail}"))?;
    }
    if open.is_empty() { Ok(file) } else { Err(INCOMPLETE.into()) }
}

/// Each content line with its number. An indented line continues the one before it, even within a character.
fn unfolded(bytes: &[u8]) -> Vec<(usize, Vec<u8>)> {
    let mut lines = Vec::<(usize, Vec<u8>)>::new();
    for (number, line) in (1..).zip(bytes.split(|byte| *byte == b'\n')) {
        let line = line.strip_suffix(b"\r").unwrap_or(line);
        match (line, lines.last_mut()) {
            ([b' ' | b'\t', rest @ ..], Some((_, last))) => last.extend_from_slice(rest),
            _ if line.trim_ascii().is_empty() => {}
            _ => lines.push((number, line.to_vec())),
        }
    }
    lines
}

impl File {
    fn add_line(&mut self, line: &str, number: usize, open: &mut Vec<String>) -> Result<(), String> {
        let (keyword, component) = line.trim().split_once(':').unwrap_or_default();
        if keyword.eq_ignore_ascii_case("BEGIN") {
            let component = component.trim().to_ascii_uppercase();
            self.begin(&component, number, open)?;
            open.push(component);
            return Ok(());
        }
        if keyword.eq_ignore_ascii_case("END") {
            let expected = open.pop().unwrap_or_default();
            if !component.trim().eq_ignore_ascii_case(&expected) {
                return Err(format!("expected `END:{}`, got `{}`", shown(&expected), shown(line)));
            }
            return Ok(());
        }

        let property = Property::parse(line).ok_or_else(|| {
            format!("`{}` is not a property; a line that continues another begins with a space", shown(line))
        })?;
        match (open.last().map(String::as_str), self.events.last_mut()) {
            (Some("VEVENT"), Some(event)) => event.properties.push(property),
            (Some("VCALENDAR"), _) => self.add_property(property)?,
            // Time zones and alarms have properties with the names of an event's.
            _ => {}
        }
        Ok(())
    }

    fn begin(&mut self, component: &str, line: usize, open: &[String]) -> Result<(), String> {
        match (open, component) {
            ([_], "VEVENT") => self.events.push(Event { line, properties: Vec::new() }),
            ([.., parent], "VEVENT" | "VCALENDAR") => {
                return Err(format!("expected `END:{}` before `BEGIN:{component}`", shown(parent)));
            }
            ([_], _) if component != "VTIMEZONE" => {
                return Err(format!("`{}` is not supported; only a `VEVENT` has days", shown(component)));
            }
            _ => {}
        }
        Ok(())
    }

    fn add_property(&mut self, Property { name, value, .. }: Property) -> Result<(), String> {
        match (name.as_str(), value.to_ascii_uppercase().as_str()) {
            ("X-WR-TIMEZONE", _) => self.zone = Some(value),
            ("CALSCALE", "GREGORIAN") | ("METHOD", "PUBLISH" | "REQUEST") => {}
            ("CALSCALE" | "METHOD", _) => return Err(format!("`{name}:{}` is not supported", shown(&value))),
            _ if decides_days(&name) => return Err(format!("`{name}` is outside of any event")),
            _ => {}
        }
        Ok(())
    }
}

fn decides_days(name: &str) -> bool {
    SINGLE_PROPERTIES.contains(&name) || RECURRENCE_PROPERTIES.contains(&name)
}

impl Property {
    fn parse(line: &str) -> Option<Self> {
        let parsed = parser::Property::try_from(line).ok()?;
        // The parser takes the first word of any other text as a property without a value.
        let after_name = line.strip_prefix(parsed.name.as_str())?;
        if !after_name.starts_with(':') && parsed.params.is_empty() {
            return None;
        }

        let parameter = |key: &str| parsed.params.iter().find(|it| it.key.as_str().eq_ignore_ascii_case(key));
        Some(Self {
            name: parsed.name.as_str().to_ascii_uppercase(),
            value: parsed.val.as_str().trim().to_owned(),
            zone: parameter("TZID").and_then(|it| it.val.as_ref()).map(|zone| zone.as_str().to_owned()),
            has_range: parameter("RANGE").is_some(),
        })
    }
}

impl Event {
    /// The properties with this name that have a value.
    pub(super) fn all(&self, name: &str) -> Vec<&Property> {
        self.properties.iter().filter(|it| it.name == name && !it.value.is_empty()).collect()
    }

    pub(super) fn property(&self, name: &str) -> Option<&Property> {
        self.all(name).first().copied()
    }

    pub(super) fn value(&self, name: &str) -> Option<&str> {
        self.property(name).map(|property| property.value.as_str())
    }

    pub(super) fn name(&self) -> Option<String> {
        self.value("SUMMARY").map(one_line)
    }

    /// Its name and its categories.
    pub(super) fn labels(&self) -> Vec<String> {
        let mut labels = Vec::from_iter(self.name());
        for categories in self.all("CATEGORIES") {
            // The parser leaves a list escaped, because only an unescaped comma separates its items.
            let mut is_escaped = false;
            let is_separator = |character: char| {
                let separates = character == ',' && !is_escaped;
                is_escaped = character == '\\' && !is_escaped;
                separates
            };
            for category in categories.value.split(is_separator) {
                labels.push(one_line(parser::ParseString::from(category).unescape_text().as_str()));
            }
        }
        labels
    }

    /// Whether it replaces one occurrence of a series.
    pub(super) fn is_change(&self) -> bool {
        self.property("RECURRENCE-ID").is_some()
    }

    pub(super) fn is_cancelled(&self) -> bool {
        self.value("STATUS").is_some_and(|status| status.eq_ignore_ascii_case("CANCELLED"))
    }

    /// Refuses the properties that would be ignored.
    pub(super) fn check(&self) -> Result<(), String> {
        for Property { name, value, .. } in &self.properties {
            let is_descriptive =
                name.starts_with("X-") || DESCRIPTIVE_PROPERTIES.split(' ').any(|it| it == name);
            if !is_descriptive && !decides_days(name) && !value.is_empty() {
                return Err(format!("has the unknown property `{}`", shown(name)));
            }
        }
        if let Some(name) = SINGLE_PROPERTIES.iter().find(|name| self.all(name).len() > 1) {
            return Err(format!("has `{name}` twice"));
        }
        if self.is_change()
            && let Some(name) = RECURRENCE_PROPERTIES.iter().find(|name| self.property(name).is_some())
        {
            return Err(format!("has `{name}`, but its `RECURRENCE-ID` makes it a single occurrence"));
        }

        let status = self.value("STATUS").unwrap_or("CONFIRMED");
        if !["CONFIRMED", "TENTATIVE", "CANCELLED"].iter().any(|known| known.eq_ignore_ascii_case(status)) {
            return Err(format!(
                "has `STATUS:{}`, which is not `CONFIRMED`, `TENTATIVE` or `CANCELLED`",
                shown(status)
            ));
        }
        Ok(())
    }

    /// A message with the event's line and name. `detail` completes a sentence about the event.
    pub(super) fn error(&self, detail: &str) -> String {
        let name = self.name().map(|name| format!(" `{}`", shown(&name))).unwrap_or_default();
        format!("line {}: the event{name} {detail}", self.line)
    }
}

/// A name with one space in place of each run of white space and control characters.
pub(super) fn one_line(name: &str) -> String {
    let words = name.split(|character: char| character.is_whitespace() || character.is_control());
    Vec::from_iter(words.filter(|word| !word.is_empty())).join(" ")
}
