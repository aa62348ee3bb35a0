//! Converts a program's exit into the outcome of its attempt.

use std::ops::ControlFlow;

use escapement_actors::ports::{AttemptEnd, AttemptFailure, AttemptOrder};
use escapement_base::codec::Since;
use escapement_base::timestamp::Span;
use escapement_domain::executions::failure::FailureClass;
use escapement_domain::executions::usage::Usage;
use escapement_domain::tasks::script::Script;

use super::super::junit::{Engine, RetryItems};
use super::super::launcher::GuardianMessage;
use super::super::output::Transcript;
use super::super::{failure, items};
use super::parse_file;

/// SIGKILL.
const KILLED: i32 = 9;
/// Maximum number of killed processes listed by name.
const LISTED_MAX: usize = 5;

/// Why a program was asked to stop.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stopped {
    /// It exceeded this timeout.
    TimedOut(Span),
    Cancelled,
    /// The program had already exited, and only its leftover processes were stopped.
    AfterExit,
}

/// What a program has written to its attempt's files, and what it has used.
#[derive(Default)]
pub(super) struct Written {
    /// `Some` if it has a valid file of them.
    pub(super) failed_items: Option<Option<String>>,
    pub(super) failed_line: Option<u32>,
    pub(super) usage: Option<Usage>,
    result: Option<String>,
    /// The error of an attempt whose result is required, and could not be stored.
    result_error: Option<String>,
}

impl Written {
    /// Records a report of the guardian. Anything else is its final message.
    pub(super) fn receive(
        &mut self,
        message: Option<GuardianMessage>,
        order: &AttemptOrder,
        transcript: &Transcript,
    ) -> ControlFlow<Option<GuardianMessage>> {
        match message {
            Some(GuardianMessage::Left(killed)) => transcript.system(leftovers_message(&killed)),
            Some(GuardianMessage::ContainerLeft(error)) => {
                tracing::warn!("{error}");
                transcript.system(error);
            }
            Some(GuardianMessage::Used(used)) => self.usage = Some(used),
            Some(GuardianMessage::FailedItems(text)) => self.read_failed_items(text, transcript),
            Some(GuardianMessage::Result(text)) => self.read_result(text, order, transcript),
            // The user has not written the lines of a standard step.
            Some(GuardianMessage::FailedLine(line)) => {
                let is_own = order.action.setup().uses.as_ref().is_none_or(|uses| uses.contains('/'));
                self.failed_line = is_own.then_some(line);
            }
            last => return ControlFlow::Break(last),
        }
        ControlFlow::Continue(())
    }

    pub(super) fn retry_items<'a>(&self, order: &'a AttemptOrder) -> RetryItems<'a> {
        RetryItems {
            given: order.retry_items.as_deref(),
            are_named_by_engine: self.failed_items.is_some(),
            engine: Engine::Program,
        }
    }

    fn read_failed_items(&mut self, text: String, transcript: &Transcript) {
        match parse_file(items::of_file, text, transcript) {
            Ok(items) => self.failed_items = Some(items),
            Err(error) => transcript.system(format!("failed items not stored: {error}")),
        }
    }

    /// Makes standard output the result, if the action asks for that. `stdout` is `None` if its end was never reached.
    pub(super) fn read_stdout(
        &mut self,
        stdout: Option<&[u8]>,
        last: Option<&GuardianMessage>,
        order: &AttemptOrder,
    ) {
        // The output of a program that has failed may end anywhere, also in the middle of a secret.
        if !order.action.setup().has_stdout_result || !matches!(last, Some(GuardianMessage::Exited(0))) {
            return;
        }

        let stdout = stdout.ok_or_else(|| "it was never closed".to_owned());
        match stdout.and_then(|bytes| items::result_of_stdout(bytes, order.result_bytes_max)) {
            Ok(result) => self.result = Some(result),
            Err(error) => self.result_error = Some(format!("standard output cannot be the result: {error}")),
        }
    }

    fn read_result(&mut self, text: String, order: &AttemptOrder, transcript: &Transcript) {
        if order.action.setup().has_stdout_result {
            return transcript.system("the result file is not read, because the action has `result: stdout`");
        }

        let is_script = order.action.script().is_some();
        let parse = |text: &str| items::result_of_program(text, order.result_bytes_max, is_script);
        match parse_file(parse, text, transcript) {
            Ok(result) => self.result = Some(result),
            Err(error) => {
                transcript.system(format!("result not stored: {error}"));
                self.result_error = is_script.then(|| items::INVALID_RESULT.to_owned());
            }
        }
    }
}

/// The outcome of an attempt, from the guardian's final message.
pub(super) fn end(
    stopped: Option<Stopped>,
    last: Option<GuardianMessage>,
    written: Written,
    transcript: &Transcript,
) -> AttemptEnd {
    let (message, class, result) = match last {
        // Later steps and alerts would take the missing result for a success.
        Some(GuardianMessage::Exited(0)) if let Some(error) = &written.result_error => {
            (error.clone(), FailureClass::Other, None)
        }
        Some(GuardianMessage::Exited(code)) => {
            let result = format!(r#"{{"exit_code":{code}}}"#);
            let line = written
                .failed_line
                .filter(|_| code != 0)
                .map(|line| format!(" in line {line} of the script"));
            (
                format!("exit code {code}{}", line.unwrap_or_default()),
                FailureClass::ExitCode(code),
                Some(result),
            )
        }
        Some(GuardianMessage::Killed(signal)) => {
            let result = format!(r#"{{"signal":{signal}}}"#);
            let message = match stopped {
                Some(Stopped::TimedOut(_) | Stopped::Cancelled) if signal == KILLED => {
                    "killed by signal 9, because it did not exit after SIGTERM".to_owned()
                }
                _ => killed_by(signal),
            };
            (message, FailureClass::Signal(signal), Some(result))
        }
        Some(GuardianMessage::MemoryExceeded(limit)) => {
            let limit = limit.div_ceil(1 << 20);
            let message = format!("killed: it used more than {limit} MiB of memory (limits.memory)");
            (message, FailureClass::Signal(KILLED), Some(format!(r#"{{"signal":{KILLED}}}"#)))
        }
        Some(GuardianMessage::Refused(reason)) => (reason, FailureClass::Other, None),
        Some(GuardianMessage::Missed(why)) => {
            (format!("the program's exit status is unknown: {why}"), FailureClass::Died, None)
        }
        _ => {
            let message = "the program's guardian process exited unexpectedly; the program was killed";
            (message.to_owned(), FailureClass::Died, None)
        }
    };
    // Masked here, because `failure` truncates it.
    let message = transcript.mask().text(message);
    transcript.system(message.clone());
    // The program's own result takes precedence over its exit status.
    let result = written.result.or(result);
    let failed_items = written.failed_items.flatten();
    match stopped {
        Some(Stopped::TimedOut(timeout)) => AttemptEnd::overran(timeout),
        Some(Stopped::Cancelled) => AttemptEnd::Cancelled,
        _ if class == FailureClass::ExitCode(0) => AttemptEnd::Succeeded { result },
        _ => AttemptEnd::Failed(AttemptFailure { result, failed_items, ..failure(class, message) }),
    }
}

/// The message for leftover processes that were killed after their program exited.
fn leftovers_message(killed: &[String]) -> String {
    let others = killed.len().saturating_sub(LISTED_MAX);
    let others = if others > 0 { format!(" and {others} more") } else { String::new() };
    let named = killed[..killed.len().min(LISTED_MAX)].join(", ");
    format!(
        "killed processes that were still running after the program exited: {named}{others}; start \
         long-lived processes another way, such as with `systemd-run`"
    )
}

/// A built-in step exits with 0 only if its work is done, and a retry would repeat that work.
pub(super) fn has_done_its_work(order: &AttemptOrder, last: Option<&GuardianMessage>) -> bool {
    order.action.script().is_some_and(Script::is_built_in) && last == Some(&GuardianMessage::Exited(0))
}

/// Makes a failure permanent that has followed the work of a built-in step, such as a missing artifact.
pub(super) fn forbid_retry(end: &mut AttemptEnd, transcript: &Transcript) {
    let note = "the step's work was done, so it is not retried";
    if let AttemptEnd::Failed(failed) = end {
        transcript.system(note);
        failed.class = FailureClass::Permanent(Since);
        failed.error = failure(failed.class, format!("{note}; {}", failed.error)).error;
    }
}

/// Adds the likely cause to a failure: a path that the program has resolved itself does not follow the data directory.
pub(super) fn note_move(end: &mut AttemptEnd, transcript: &Transcript) {
    let note = "the host's data directory was moved or restored while the program ran";
    if let AttemptEnd::Failed(failed) = end {
        transcript.system(note);
        failed.error = failure(failed.class, format!("{}; {note}", failed.error)).error;
    }
}

fn killed_by(signal: i32) -> String {
    let name = match signal {
        1 => "SIGHUP",
        2 => "SIGINT",
        3 => "SIGQUIT",
        4 => "SIGILL",
        6 => "SIGABRT",
        7 => "SIGBUS",
        8 => "SIGFPE",
        // An unannounced SIGKILL usually comes from the OOM killer.
        KILLED => "out of memory?",
        11 => "SIGSEGV",
        13 => "SIGPIPE",
        14 => "SIGALRM",
        15 => "SIGTERM",
        24 => "SIGXCPU, CPU time limit exceeded",
        25 => "SIGXFSZ",
        other => return format!("killed by signal {other}"),
    };
    format!("killed by signal {signal} ({name})")
}
