//! The log viewer: a window of an attempt's output, or of the lines that match a search, and its download.

use std::collections::VecDeque;
use std::future::ready;

use actix_web::HttpResponse;
use actix_web::http::header::{CACHE_CONTROL, CONTENT_DISPOSITION};
use actix_web::web::Bytes;
use askama::Template;
use escapement_api::problem::Problem;
use escapement_api::request::Parameters;
use escapement_service::ServiceError;
use escapement_service::context::read_models::{AttemptEnding, ExecutionRow, LineStream, OutputLine};
use futures::{StreamExt as _, stream};

use super::log_reader::{LineBatch, LogReader};
use super::log_text::{contains, fold_case, html};
use crate::context::formatting::counted;
use crate::context::frame::{Frame, Page, PageError, Visitor, encoded};

/// The HTML of a window, which leaves half of a page's 100 KB for the rest.
const WINDOW_BYTES_MAX: usize = 48 * 1024;
/// The markup around a line: its number, link and time.
const LINE_MARKUP_BYTES: usize = 180;
/// More lines than fit in a window.
const CANDIDATES_MAX: usize = WINDOW_BYTES_MAX / LINE_MARKUP_BYTES + 1;
/// Lines shown before a linked line.
const CONTEXT_LINES: usize = 30;
/// Attempts on each side of the shown one that have a tab, besides the first and the last.
const NEARBY_ATTEMPTS: u32 = 4;
const SEARCH_CHARACTERS_MAX: usize = 200;

/// Where a window lies.
#[derive(Clone, Copy, PartialEq, Eq)]
enum WindowAnchor {
    From(usize),
    To(usize),
    Around(usize),
}

const END: WindowAnchor = WindowAnchor::To(usize::MAX);

/// The part of a log that a URL asks for.
pub(crate) struct LogRequest {
    attempt: Option<u32>,
    anchor: Option<WindowAnchor>,
    search: String,
}

impl LogRequest {
    pub(crate) fn read(parameters: &mut Parameters) -> Self {
        let mut number = |name| usize::try_from(parameters.number(name, 1..=u64::from(u32::MAX))?).ok();
        let anchor = number("line")
            .map(WindowAnchor::Around)
            .or(number("from").map(WindowAnchor::From))
            .or(number("to").map(WindowAnchor::To))
            .or(parameters.flag("end").then_some(END));
        let search = parameters.text("search").unwrap_or_default();
        if search.chars().count() > SEARCH_CHARACTERS_MAX {
            parameters.refuse("search", format!("search for at most {SEARCH_CHARACTERS_MAX} characters"));
        }
        Self { attempt: requested_attempt(parameters), anchor, search }
    }

    pub(crate) fn is_search(&self) -> bool {
        !self.search.is_empty()
    }
}

pub(crate) fn requested_attempt(parameters: &mut Parameters) -> Option<u32> {
    u32::try_from(parameters.number("attempt", 1..=u64::from(u32::MAX))?).ok()
}

pub(crate) struct NumberedLine {
    pub(crate) number: usize,
    pub(crate) time: String,
    /// Already escaped.
    pub(crate) html: String,
}

impl NumberedLine {
    pub(crate) fn names_error(&self) -> bool {
        let text = self.html.to_lowercase();
        ["error", "fail", "fatal", "panic"].iter().any(|word| text.contains(word))
    }
}

/// The data of `log_view.html`.
pub(crate) struct LogView {
    /// The path of the page that shows it.
    pub(crate) page: String,
    /// That path with the attempt and the search, to which links append a position.
    pub(crate) address: String,
    pub(crate) attempt: u32,
    /// The attempts that have a tab.
    pub(crate) attempts: Vec<u32>,
    pub(crate) attempt_count: usize,
    pub(crate) search: String,
    pub(crate) lines: VecDeque<NumberedLine>,
    /// The number of the linked line, or 0.
    pub(crate) linked: usize,
    /// The line at which the previous window ends, if there is one.
    pub(crate) earlier: Option<usize>,
    /// The line at which the next window starts, if there is one.
    pub(crate) later: Option<usize>,
    /// The result of the search, or why the requested line is not shown.
    pub(crate) finding: String,
    pub(crate) opens_at_end: bool,
    pub(crate) is_live: bool,
}

/// The matching lines nearest to an anchor.
#[derive(Default)]
struct NearbyLines {
    before: VecDeque<(usize, OutputLine)>,
    after: VecDeque<(usize, OutputLine)>,
    /// The number of matches in the whole log, if it was searched.
    matches: usize,
}

impl NearbyLines {
    /// `split` is the number of the first line that belongs in `after`.
    async fn read(mut reader: LogReader, split: usize, needle: &str) -> Result<Self, ServiceError> {
        let mut nearby = Self::default();
        while let Some(LineBatch { first, lines }) = reader.next().await? {
            for (number, line) in (first..).zip(lines) {
                if !needle.is_empty() && !contains(&line.text, needle) {
                    continue;
                }
                nearby.matches += 1;
                if number < split {
                    if nearby.before.len() == CANDIDATES_MAX {
                        nearby.before.pop_front();
                    }
                    nearby.before.push_back((number, line));
                } else if nearby.after.len() < CANDIDATES_MAX {
                    nearby.after.push_back((number, line));
                } else if needle.is_empty() {
                    return Ok(nearby);
                }
            }
        }
        Ok(nearby)
    }

    /// Removes and renders as many lines as fit in a window.
    fn take_window(
        &mut self,
        visitor: &Visitor,
        anchor: WindowAnchor,
        needle: &str,
    ) -> VecDeque<NumberedLine> {
        let mut remaining = WINDOW_BYTES_MAX;
        let mut render = |(number, line): &(usize, OutputLine)| {
            let html = html(line, needle);
            remaining = remaining.checked_sub(html.len() + LINE_MARKUP_BYTES)?;
            Some(NumberedLine { number: *number, time: visitor.zone.clock(line.at).text, html })
        };
        let (backwards, forwards) = match anchor {
            WindowAnchor::From(_) => (0, CANDIDATES_MAX),
            WindowAnchor::To(_) => (CANDIDATES_MAX, 0),
            WindowAnchor::Around(_) => (CONTEXT_LINES + 1, CANDIDATES_MAX),
        };
        let mut window = VecDeque::new();
        for line in self.before.iter().rev().take(backwards).map_while(&mut render) {
            window.push_front(line);
        }
        let taken = window.len();
        self.before.truncate(self.before.len() - taken);
        window.extend(self.after.iter().take(forwards).map_while(&mut render));
        self.after.drain(..window.len() - taken);
        window
    }
}

/// The end of the output of an execution's last attempt.
pub(crate) async fn last_lines(
    visitor: &Visitor,
    row: &ExecutionRow,
    count: usize,
) -> Result<Vec<OutputLine>, ServiceError> {
    let reader = LogReader::new(visitor, row, row.attempt, usize::MAX);
    let mut lines = NearbyLines::read(reader, usize::MAX, "").await?.before;
    // The node's own notes repeat the error, and would displace the program's last words.
    if lines.iter().any(|(_, line)| line.stream != LineStream::System) {
        lines.retain(|(_, line)| line.stream != LineStream::System);
    }
    let skipped = lines.len().saturating_sub(count);
    Ok(lines.into_iter().skip(skipped).map(|(_, line)| line).collect())
}

impl LogView {
    pub(crate) async fn of(
        visitor: &Visitor,
        row: &ExecutionRow,
        request: &LogRequest,
        page: String,
    ) -> Result<Self, PageError> {
        let attempt = request.attempt.unwrap_or(row.attempt);
        let outcome = row.attempts.iter().find(|it| it.number == attempt).map(|it| it.outcome);
        let opens_at_start = request.is_search() || outcome == Some(Some(AttemptEnding::Succeeded));
        let anchor = request.anchor.unwrap_or(if opens_at_start { WindowAnchor::From(1) } else { END });
        let split = match anchor {
            WindowAnchor::From(line) => line,
            WindowAnchor::To(line) | WindowAnchor::Around(line) => line.saturating_add(1),
        };
        let needle = fold_case(&request.search);
        let start = if request.is_search() { 1 } else { split.saturating_sub(CANDIDATES_MAX) };
        let mut nearby =
            NearbyLines::read(LogReader::new(visitor, row, attempt, start), split, &needle).await?;
        let lines = nearby.take_window(visitor, anchor, &needle);
        let last = lines.back().map_or(0, |line| line.number);
        let linked = if let WindowAnchor::Around(line) = anchor { line } else { 0 };
        let mut address = format!("{page}?attempt={attempt}");
        let finding = if request.is_search() {
            address.extend(["&search=", &encoded(&request.search)]);
            format!("{} “{}”.", counted(nearby.matches, "line contains", "lines contain"), request.search)
        } else if linked > last {
            format!("There is no line {linked}: the log has {}.", counted(last, "line", "lines"))
        } else {
            String::new()
        };
        let has_tab =
            |number: &u32| [1, row.attempt].contains(number) || number.abs_diff(attempt) <= NEARBY_ATTEMPTS;
        Ok(Self {
            page,
            address,
            attempt,
            attempts: row.attempts.iter().map(|it| it.number).filter(has_tab).collect(),
            attempt_count: row.attempts.len(),
            search: request.search.clone(),
            lines,
            linked,
            earlier: nearby.before.back().map(|(number, _)| *number),
            later: nearby.after.front().map(|(number, _)| *number),
            finding,
            opens_at_end: matches!(anchor, WindowAnchor::To(_)) || linked > last,
            is_live: outcome == Some(None) && !request.is_search(),
        })
    }

    /// The last lines of an attempt, by default of the last one.
    pub(crate) async fn end_of(
        visitor: &Visitor,
        row: &ExecutionRow,
        attempt: Option<u32>,
        lines: usize,
    ) -> Result<Self, PageError> {
        let request = LogRequest { attempt, anchor: Some(END), search: String::new() };
        let mut view = Self::of(visitor, row, &request, String::new()).await?;
        view.lines.drain(..view.lines.len().saturating_sub(lines));
        Ok(view)
    }

    /// Halves the window, keeping the line at which it opens. Returns false if it is too small for that.
    pub(crate) fn shrink(&mut self) -> bool {
        let kept = self.lines.len().div_ceil(2);
        if kept < 2 {
            return false;
        }
        let dropped = self.lines.len() - kept;
        let start = match self.lines.iter().position(|line| line.number == self.linked) {
            Some(place) => place.saturating_sub(kept / 2).min(dropped),
            None if self.opens_at_end => dropped,
            None => 0,
        };
        self.earlier = self.lines.drain(..start).next_back().map(|line| line.number).or(self.earlier);
        self.later = self.lines.drain(kept..).next().map(|line| line.number).or(self.later);
        true
    }

    /// Whether the attempt has no output and none is expected.
    pub(crate) fn is_blank(&self) -> bool {
        self.lines.is_empty() && self.earlier.is_none() && self.search.is_empty() && !self.is_live
    }

    /// Whether the window holds a whole log that is not empty.
    pub(crate) fn is_whole(&self) -> bool {
        !self.lines.is_empty() && self.earlier.is_none() && self.later.is_none() && self.search.is_empty()
    }
}

#[derive(Template)]
#[template(path = "log.html")]
struct LogOnlyPage {
    frame: Frame,
    id: String,
    log: LogView,
}

/// The log at full width. The script also loads further windows from here.
pub(crate) async fn show(visitor: Visitor) -> Page {
    let mut parameters = visitor.call.parameters()?;
    let request = LogRequest::read(&mut parameters);
    parameters.finish()?;
    let id = visitor.call.execution()?;
    let row = visitor.call.service.execution_service().execution(&visitor.caller, id).await?;
    let log = LogView::of(&visitor, &row, &request, format!("/executions/{id}/log")).await?;
    let frame = Frame::new("Executions", super::full_name(&visitor, &row), &visitor);
    Ok(visitor.show(&LogOnlyPage { frame, id: id.to_string(), log }))
}

/// Streams an attempt's output as it was stored.
pub(crate) async fn download(visitor: Visitor) -> Page {
    let mut parameters = visitor.call.parameters()?;
    let attempt = requested_attempt(&mut parameters);
    parameters.finish()?;
    let id = visitor.call.execution()?;
    let row = visitor.call.service.execution_service().execution(&visitor.caller, id).await?;
    let attempt = attempt.unwrap_or(row.attempt);
    if attempt > row.attempt {
        return Err(Problem::not_found("the execution has no such attempt").into());
    }
    let mut reader = LogReader::new(&visitor, &row, attempt, 1);
    // An error in the first batch is shown as a page. A later one aborts the download.
    let first = reader.next().await?.as_ref().map(plain_text).unwrap_or_default();
    let rest = stream::try_unfold(reader, |mut reader| async move {
        Ok::<_, ServiceError>(reader.next().await?.map(|batch| (plain_text(&batch), reader)))
    });
    let name = format!("{} attempt {attempt}", super::full_name(&visitor, &row));
    let words = name.split(|letter: char| !letter.is_ascii_alphanumeric()).filter(|word| !word.is_empty());
    let file = words.collect::<Vec<_>>().join("-");
    Ok(HttpResponse::Ok()
        .content_type("text/plain; charset=utf-8")
        .insert_header((CONTENT_DISPOSITION, format!("attachment; filename=\"{file}.log\"")))
        .insert_header((CACHE_CONTROL, "no-store"))
        .streaming(stream::once(ready(Ok(first))).chain(rest)))
}

fn plain_text(batch: &LineBatch) -> Bytes {
    let lines = batch.lines.iter().map(|line| line.text.strip_suffix('\n').unwrap_or(&line.text));
    lines.flat_map(|text| [text, "\n"]).collect::<String>().into()
}
