//! Serves `escapement tests split` to a running program.
//!
//! The command is a shell script that sends its list through a named pipe. This binary would not do: an image may have another C
//! library, and a sandbox or another user may not reach its file.
//!
//! Invariants: an attempt divides one list. A refused call fails the attempt, whatever the program does with the exit status.
//! No path is opened after the program has started.

use std::collections::BTreeSet;
use std::fs::{self, DirBuilder, File, Permissions};
use std::io::{self, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};

use escapement_actors::ports::{AttemptEnd, AttemptFailure, AttemptOrder};
use escapement_base::timestamp::Span;
use escapement_domain::executions::artifact::{self, Artifact};
use escapement_domain::executions::failure::FailureClass;
use escapement_domain::messages::record::Hash;
use escapement_domain::tasks::action::Action;
use escapement_domain::workflows::split::RECEIPT_PATH;
use futures::StreamExt as _;
use rustix::fs::{CWD, Mode, mkfifoat};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::unix::pipe;

use super::owners::Owners;
use super::part::Part;
use super::quarantine_files::{Calls, names_command};
use super::{TestPlan, balance, must_split, shard_of};
use crate::ATTEMPT_FILES;
use crate::junit::Selection;
use crate::output::Transcript;
use crate::{AttemptFiles, failure, run_for_tenant};

const LIST_BYTES_MAX: usize = 16 << 20;
const NAMES_MAX: usize = 200_000;
/// Added to each case, because reports round a quick one to 0 and leave out the runner's own work.
const CASE_OVERHEAD_MS: u64 = 1;
/// A report can claim any duration, and sums must not overflow.
const CASE_MS_MAX: u64 = 24 * 3_600_000;
const NEVER_CALLED: &str = "this shard did not call `escapement tests split`, so every shard runs the same tests: pipe the \
                            list of tests through it, or pass {{matrix.shard}} to the runner's own option";

/// Whether an action gets the command. A script keeps working when its `split` is removed.
pub(crate) fn is_offered(action: &Action) -> bool {
    shard_of(action).is_some()
        || names_command(action)
        || action.script().is_some_and(|script| script.text.contains("escapement tests split"))
}

/// The directory with the script and its pipes.
pub(crate) fn channel(attempt_directory: &Path) -> PathBuf {
    attempt_directory.join("test-split")
}

pub(crate) fn script(attempt_directory: &Path) -> PathBuf {
    channel(attempt_directory).join("escapement")
}

/// The text of the script, for a program that sees the attempt's directory at this path.
fn script_text(seen_as: &Path) -> String {
    let channel = channel(seen_as).to_string_lossy().replace('\'', r"'\''");
    format!("#!/bin/sh\nchannel='{channel}'\n{}", include_str!("escapement.sh"))
}

/// Writes the script, and returns its path for the program.
pub(crate) fn write_script(directory: &Path, seen_as: &Path) -> io::Result<String> {
    let mut file = File::create_new(script(directory))?;
    file.write_all(script_text(seen_as).as_bytes())?;
    file.set_permissions(Permissions::from_mode(0o755))?;
    Ok(script(seen_as).to_string_lossy().into_owned())
}

/// A list, divided.
pub(super) struct Division {
    /// Each name after its shard, sorted by name. It is the same in all shards.
    pub(super) receipt: String,
    /// The names of this shard, in the order of the list.
    pub(super) part: String,
    summary: String,
    /// Taken when the reports are judged.
    pub(super) assigned: Option<Part>,
}

/// Divides a list for the shard `index`, from 1.
pub(super) fn divide(
    list: &str,
    plan: &mut TestPlan,
    index: usize,
    count: usize,
) -> Result<Division, String> {
    let listed: Vec<&str> =
        list.lines().map(str::trim).filter(|name| !name.is_empty()).take(NAMES_MAX + 1).collect();
    if listed.is_empty() {
        return Err("the list of tests is empty; check the command that writes it".into());
    }
    if listed.len() > NAMES_MAX {
        return Err(format!("the list has more than {NAMES_MAX} names; list files instead of cases"));
    }

    // Hosts list a directory in different orders.
    let mut unprinted: BTreeSet<&str> = listed.iter().copied().collect();
    let names: Vec<&str> = unprinted.iter().copied().collect();
    let owners = Owners::new(&names);
    let mut weights = vec![0; names.len()];
    for (case, millis) in &plan.durations {
        if let Some(name) = owners.of(case) {
            weights[name] += CASE_MS_MAX.min(*millis) + CASE_OVERHEAD_MS;
        }
    }
    let known = weights.iter().filter(|weight| **weight > 0).count();
    let mean = weights.iter().sum::<u64>().checked_div(known as u64).unwrap_or(1);
    weights.iter_mut().filter(|weight| **weight == 0).for_each(|weight| *weight = mean);

    let shards = balance::assign(&weights, count);
    let is_own = |name: usize| shards[name] + 1 == index;

    let mut receipt = String::new();
    for (name, shard) in names.iter().zip(&shards) {
        receipt.extend([&*(shard + 1).to_string(), "\t", name, "\n"]);
    }
    if plan.earlier_receipt.is_some_and(|earlier| earlier != Hash::of(receipt.as_bytes())) {
        plan.expectations.earlier.clear();
    }
    let assigned = Part::new(owners, &names, &is_own, &plan.expectations);

    let mut part = String::new();
    let mut millis = 0;
    for name in listed {
        if let Ok(position) = names.binary_search(&name)
            && is_own(position)
            && unprinted.remove(name)
        {
            part.extend([name, "\n"]);
            millis += weights[position];
        }
    }

    let basis = match known {
        _ if count == 1 => String::new(),
        0 if plan.durations.is_empty() => "; divided by number, because no durations are recorded yet".into(),
        0 => format!(
            "; divided by number, because no name matches a recorded case such as `{}`",
            plan.durations[0].0
        ),
        _ => format!(", for about {}; {known} of {} have recorded durations", Span(millis), names.len()),
    };
    let summary =
        format!("shard {index}/{count} runs {} of {} names{basis}", part.lines().count(), names.len());
    Ok(Division { receipt, part, summary, assigned: Some(assigned) })
}

/// The executor's ends of the script's files. The pipes are open in both directions, so that they outlast each call.
struct Channel {
    requests: BufReader<pipe::Receiver>,
    responses: pipe::Sender,
    part: File,
}

impl Channel {
    fn create(attempt_directory: &Path) -> io::Result<Self> {
        let directory = channel(attempt_directory);
        DirBuilder::new().recursive(true).mode(0o700).create(&directory)?;
        let [request, response, part] = ["request", "response", "part"].map(|name| directory.join(name));
        mkfifoat(CWD, &request, Mode::RUSR)?;
        mkfifoat(CWD, &response, Mode::RUSR)?;
        let file = File::create_new(&part)?;

        // An image chooses its user. The attempt's directory keeps other users out.
        for (path, mode) in [(&directory, 0o755), (&request, 0o622), (&response, 0o644), (&part, 0o644)] {
            fs::set_permissions(path, Permissions::from_mode(mode))?;
        }
        let mut options = pipe::OpenOptions::new();
        options.read_write(true);
        Ok(Self {
            requests: BufReader::new(options.open_receiver(request)?),
            responses: options.open_sender(response)?,
            part: file,
        })
    }

    /// The list of the next call. One that is too long is still read to its end, so that the script can receive the error.
    async fn next_list(&mut self) -> Result<String, String> {
        let mut request = Vec::new();
        let mut has_ended = false;
        while !has_ended {
            let bytes = self.requests.fill_buf().await.map_err(|error| error.to_string())?;
            let end = bytes.iter().position(|byte| *byte == 0);
            let length = end.unwrap_or(bytes.len());
            if request.len() <= LIST_BYTES_MAX {
                request.extend_from_slice(&bytes[..length]);
            }
            has_ended = end.is_some();
            self.requests.consume(length + usize::from(has_ended));
        }

        match request.strip_prefix(b"+") {
            None => {
                Err("cannot read the list; it takes no options, only files with one name in each line".into())
            }
            Some(_) if request.len() > LIST_BYTES_MAX => Err(format!(
                "the list has more than {} MiB; list files instead of cases",
                LIST_BYTES_MAX >> 20
            )),
            Some(list) => String::from_utf8(list.to_vec()).map_err(|_| "the list is not UTF-8".into()),
        }
    }
}

/// The plan of a program's attempt, and what the program has done with it.
pub(crate) struct Splitter {
    plan: TestPlan,
    channel: Option<Channel>,
    calls: Option<Calls>,
    /// What the program has asked `tests quarantined` for, once it has ended.
    selection: Option<Selection>,
    division: Option<Division>,
    /// Why a call has failed.
    refusal: Option<String>,
}

impl Splitter {
    /// Call it before the program's user can enter the attempt's directory.
    pub(crate) fn new(plan: TestPlan, action: &Action, directory: &Path) -> Result<Self, String> {
        let own = channel(directory);
        let seen_as = channel(if matches!(action, Action::Container(..)) {
            Path::new(ATTEMPT_FILES)
        } else {
            directory
        });
        let channel = is_offered(action).then(|| Channel::create(directory)).transpose();
        let channel = channel.map_err(|error| format!("cannot prepare `escapement tests split`: {error}"))?;
        let calls =
            names_command(action).then(|| Calls::prepare(&own, &seen_as, &plan.expectations)).transpose();
        let calls =
            calls.map_err(|error| format!("cannot prepare `escapement tests quarantined`: {error}"))?;
        Ok(Self { plan, channel, calls, selection: None, division: None, refusal: None })
    }

    /// Notes what the program has asked `tests quarantined` for. Call it when the program has ended.
    pub(crate) fn note_selection(&mut self, transcript: &Transcript) {
        self.selection = self.calls.take().and_then(Calls::selection);
        transcript.note_selection(self.selection, self.is_idle());
    }

    /// Responds to calls until it is dropped.
    pub(crate) async fn serve(&mut self, order: &AttemptOrder, transcript: &Transcript) {
        let Some(mut channel) = self.channel.take() else { return std::future::pending().await };
        let (index, count) = shard_of(&order.action).unwrap_or((1, 1));
        loop {
            let list = channel.next_list().await;
            let mut plan = std::mem::take(&mut self.plan);
            let work = move || (list.and_then(|list| divide(&list, &mut plan, index, count)), plan);
            let (division, plan) = run_for_tenant(&order.tenant, work).await;
            self.plan = plan;

            let error = division.and_then(|division| self.accept(division, &channel.part, transcript)).err();
            let error = error.map(|error| format!("`escapement tests split` failed: {error}"));
            let response = format!("{}\n", error.as_deref().unwrap_or_default());
            self.refusal = self.refusal.take().or(error);
            // The pipe cannot break, because this process is one of its readers.
            let _ = channel.responses.write_all(response.as_bytes()).await;
        }
    }

    fn accept(&mut self, division: Division, mut part: &File, transcript: &Transcript) -> Result<(), String> {
        match &self.division {
            Some(first) if first.receipt == division.receipt => {}
            Some(_) => {
                return Err("this attempt has already split another list; use one step for each list".into());
            }
            None => {
                part.write_all(division.part.as_bytes())
                    .map_err(|error| format!("cannot write the part: {error}"))?;
                transcript.system(format!("tests split: {}", division.summary));
                self.division = Some(division);
            }
        }
        Ok(())
    }

    /// Whether the program got no test to run, and so needs no report.
    pub(crate) fn is_idle(&self) -> bool {
        if self.selection == Some(Selection::OnlyQuarantined) && self.plan.expectations.quarantined.is_empty()
        {
            return true;
        }
        self.division.as_ref().map_or(self.refusal.is_some(), |division| division.part.is_empty())
    }

    /// Adds the expected cases and a shard's receipt to the program's own files.
    pub(crate) async fn complete(
        &mut self,
        files: &mut AttemptFiles,
        action: &Action,
        transcript: &Transcript,
    ) {
        files.expect(std::mem::take(&mut self.plan.expectations));

        let Some(division) = self.division.as_mut().filter(|_| shard_of(action).is_some()) else { return };
        files.part = division.assigned.take();
        if !artifact::fits(&[files.kept(), &[Artifact::link(RECEIPT_PATH, "-")]].concat()) {
            return files.fail("cannot keep the division of the tests: the attempt has too many artifacts");
        }
        let receipt = transcript.mask().text(std::mem::take(&mut division.receipt));
        if let Err(error) =
            files.keep(RECEIPT_PATH, false, futures::stream::iter([Ok(receipt.into())]).boxed()).await
        {
            files.fail(&error);
        }
    }

    /// Fails an attempt that has not run its part.
    pub(crate) fn judge(&self, end: &mut AttemptEnd, order: &AttemptOrder, transcript: &Transcript) {
        let is_narrowed = order.retry_items.as_deref().is_some_and(|items| items.trim_end() != "[]");
        let is_unsplit = self.division.is_none() && !is_narrowed && must_split(&order.action);
        let Some(problem) = self.refusal.as_deref().or(is_unsplit.then_some(NEVER_CALLED)) else { return };

        match end {
            AttemptEnd::Succeeded { result } => {
                transcript.system(format!("error: {problem}"));
                *end =
                    AttemptFailure { result: result.take(), ..failure(FailureClass::Other, problem) }.into();
            }
            AttemptEnd::Failed(failed) => {
                // A retry of only the failed cases would hide the problem.
                let has_run_tests = failed.failed_items.take().is_some();
                if has_run_tests || self.refusal.is_some() {
                    failed.error = failure(failed.class, format!("{}; {problem}", failed.error)).error;
                }
            }
            _ => {}
        }
    }
}
