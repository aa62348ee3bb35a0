//! Fits a message into a size limit, by rendering it with less and less detail.
//!
//! Earlier output lines go first, then labels, then the details of later subjects, and then the list of the
//! remaining subjects. The title and the first subject's reason, links and final output line go last.

use std::borrow::Cow;

use super::{Message, Subject};

/// Replaces the middle of a text that is too long.
const ELLIPSIS: &str = " … ";
/// How many subjects keep their details while the list of the others is cut.
const FIRST_SUBJECTS: usize = 3;
/// The shortest that a reason and a final output line become.
const TEXT_BYTES_MIN: usize = 60;

/// How much of a message is rendered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::monitoring::notifications) struct Detail {
    /// How many of the last output lines each subject has.
    lines: usize,
    /// The length of an output line other than the last.
    line_bytes: usize,
    final_line_bytes: usize,
    /// The length of a reason or a note.
    pub(super) reason_bytes: usize,
    pub(super) has_labels: bool,
    /// How many subjects are rendered with their details.
    pub(super) subjects: usize,
    /// How many further subjects are listed.
    pub(super) more_subjects: usize,
    /// The length of the reason of such a subject.
    pub(super) more_reason_bytes: usize,
    pub(super) report_bytes: usize,
}

impl Detail {
    /// Everything, except for the middle of overlong lines and reasons.
    pub(super) const FULL: Self = Self {
        lines: usize::MAX,
        line_bytes: 1_000,
        final_line_bytes: 1_000,
        reason_bytes: 4_096,
        has_labels: true,
        subjects: usize::MAX,
        more_subjects: usize::MAX,
        more_reason_bytes: 200,
        report_bytes: usize::MAX,
    };

    /// The next smaller level of detail, if there is one.
    fn reduced(mut self, message: &Message) -> Option<Self> {
        let fewer = |count: usize| count - count.div_ceil(4);
        if let Some(report) = &message.report {
            let bytes = self.report_bytes.min(report.text.len());
            return (bytes > 0).then(|| Self { report_bytes: fewer(bytes), ..self });
        }
        let lines = message.subjects.iter().map(|subject| subject.output.len()).max().unwrap_or(0);
        let lines = self.lines.min(lines);
        let subjects = self.subjects.min(message.subjects.len());
        let more_subjects = self.more_subjects.min(message.all_subjects().count() - subjects);
        if self.line_bytes > 200 {
            self.line_bytes = (self.line_bytes / 2).max(200);
            self.reason_bytes /= 2;
        } else if lines > 1 {
            self.lines = fewer(lines);
        } else if self.has_labels {
            self.has_labels = false;
            self.final_line_bytes = 300;
            self.reason_bytes = 300;
        } else if subjects > FIRST_SUBJECTS {
            self.subjects = fewer(subjects).max(FIRST_SUBJECTS);
        } else if self.more_reason_bytes > TEXT_BYTES_MIN {
            self.more_reason_bytes = TEXT_BYTES_MIN;
        } else if more_subjects > 0 {
            self.more_subjects = fewer(more_subjects);
        } else if self.reason_bytes > TEXT_BYTES_MIN {
            self.reason_bytes = (self.reason_bytes / 2).max(TEXT_BYTES_MIN);
            self.final_line_bytes = self.reason_bytes;
        } else {
            self.subjects = subjects.checked_sub(1)?;
            self.more_subjects = 0;
        }
        Some(self)
    }

    /// The end of a subject's output.
    pub(super) fn output<'a>(&self, subject: &'a Subject) -> Vec<Cow<'a, str>> {
        // Blank lines after the final error line must not take its place.
        let end = subject.output.iter().rposition(|line| !line.trim().is_empty()).map_or(0, |last| last + 1);
        let line = |place: usize| {
            let max_bytes = if place + 1 == end { self.final_line_bytes } else { self.line_bytes };
            shortened(&subject.output[place], max_bytes)
        };
        (end.saturating_sub(self.lines)..end).map(line).collect()
    }
}

impl Message {
    /// Returns the most detailed rendering that fits, or the least detailed one if none does.
    pub(in crate::monitoring::notifications) fn render_to_fit(
        &self,
        render: impl Fn(&Detail) -> String,
        fits: impl Fn(&str) -> bool,
    ) -> String {
        let mut detail = Detail::FULL;
        loop {
            let rendered = render(&detail);
            match detail.reduced(self) {
                Some(reduced) if !fits(&rendered) => detail = reduced,
                _ => return rendered,
            }
        }
    }
}

/// Cuts the middle out of a text that is longer than `max_bytes`. An error usually names the operation at its
/// start and the cause at its end.
pub(in crate::monitoring::notifications) fn shortened(text: &str, max_bytes: usize) -> Cow<'_, str> {
    if text.len() <= max_bytes {
        return text.into();
    }
    let kept = max_bytes.saturating_sub(ELLIPSIS.len());
    let start = &text[..text.floor_char_boundary(kept / 3)];
    let end = &text[text.ceil_char_boundary(text.len() - (kept - start.len()))..];
    format!("{start}{ELLIPSIS}{end}").into()
}
