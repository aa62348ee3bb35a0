//! Follows the run of a try: prints its output, asks for approvals, cancels it on a signal, and reports its outcome.
//!
//! Invariant: an attempt's output is sent before its end is recorded, so no output follows the outcome.

use std::collections::BTreeMap;
use std::io::{self, IsTerminal as _};

use escapement_actors::ports::{OutputChunk, OutputStream};
use escapement_base::collecting::CollectTree as _;
use escapement_base::identifier::ExecutionId;
use escapement_client::client::{Client, Request};
use escapement_client::connection::Output;
use escapement_client::failure::Failure;
use escapement_client::response::{ApiResponse, WithJson};
use escapement_client::screen::{Screen, note, or_empty};
use escapement_client::table::{Narrow, Table, visible};
use escapement_responses::executions::{Execution, LogLine, Status};
use escapement_responses::workflows::approval::Approval;
use escapement_responses::workflows::run::{Run, Step};
use serde_json::Value;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::oneshot;

use super::node::{NodeEvent, TemporaryNode, stopped};
use crate::context::parameters::typed_values;
use crate::context::phrases::with_summary;
use crate::runs::executions::logs::Printer;
use crate::runs::executions::step_logs::label;
use crate::runs::task_run::has_ended;
use crate::runs::workflows::approval::{asked_line, asked_schemas};
use crate::runs::workflows::run::step_detail;

/// The exit status after SIGINT, as a shell reports it.
pub(super) const INTERRUPTED: u8 = 130;
/// The result of a program that wrote none.
const NO_RESULT: &str = r#"{"exit_code":0}"#;

/// The signals that stop a try.
pub(super) struct Signals([Signal; 3]);

impl Signals {
    pub(super) fn install() -> Result<Self, Failure> {
        let install = |kind| {
            signal(kind).map_err(|error| Failure::stopped(format!("cannot install signal handlers: {error}")))
        };
        let interrupt = install(SignalKind::interrupt())?;
        Ok(Self([interrupt, install(SignalKind::terminate())?, install(SignalKind::hangup())?]))
    }

    /// Waits for a signal, and returns the exit status that stands for it.
    pub(super) async fn next(&mut self) -> u8 {
        let [interrupt, terminate, hangup] = &mut self.0;
        tokio::select! {
            _ = interrupt.recv() => INTERRUPTED,
            _ = terminate.recv() => 143,
            _ = hangup.recv() => 129,
        }
    }
}

/// See the [module](self).
pub(super) struct Follower<'a, 'out> {
    run: Execution,
    /// The only step that runs. The run's other steps are stand-ins.
    only_step: Option<&'a str>,
    client: &'a Client,
    printer: Printer<'a, 'out>,
    /// The first failure to print. The run goes on, and its outcome still decides the exit status.
    output_failure: Option<Failure>,
    /// The executions that have started, each with the `step` that its output is shown under.
    started: BTreeMap<ExecutionId, Execution>,
    /// Failed attempts that may be followed by another.
    failed_attempts: Vec<(ExecutionId, u32)>,
    /// The approval that the user is asked for.
    question: Option<Question>,
    /// The line that is being read. It outlives a question that has expired, because a read cannot be cancelled.
    reply: Option<oneshot::Receiver<String>>,
}

/// An approval for which the user gives a decision, and then each value.
struct Question {
    approval: String,
    schemas: BTreeMap<String, Value>,
    /// The lines for its first parameters; `None` until the user has said yes.
    replies: Option<Vec<String>>,
}

impl<'a, 'out> Follower<'a, 'out> {
    pub(super) fn new(
        run: Execution,
        only_step: Option<&'a str>,
        client: &'a Client,
        screen: &'a mut Screen<'out>,
    ) -> Self {
        Self {
            run,
            only_step,
            client,
            printer: Printer::new(screen),
            output_failure: None,
            started: BTreeMap::new(),
            failed_attempts: Vec::new(),
            question: None,
            reply: None,
        }
    }

    pub(super) async fn follow(
        mut self,
        node: &mut TemporaryNode,
        signals: &mut Signals,
    ) -> Result<(), Failure> {
        let mut interruption = None;
        let response = loop {
            let reply = async {
                match &mut self.reply {
                    Some(reply) => reply.await.unwrap_or_default(),
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                biased;
                status = signals.next() => {
                    if interruption.replace(status).is_some() {
                        note("stopped without waiting for the clean-up");
                        return Err(Failure::Exited(status));
                    }
                    note("cancelling the run; press Ctrl-C again to stop at once, without its clean-up");
                    self.post(&self.run.id, "cancel").await?;
                }
                reply = reply => self.decide(&reply).await?,
                event = node.next_event() => {
                    if self.receive(event, node).await?
                        && let Some(ended) = self.refresh(node).await?
                    {
                        break ended;
                    }
                }
            }
        };

        let outcome = self.report(&response).await;
        match interruption {
            Some(status) => Err(Failure::Exited(status)),
            None => outcome,
        }
    }

    /// Handles an event and those that wait behind it. Returns whether the node's state has changed.
    async fn receive(&mut self, first: NodeEvent, node: &mut TemporaryNode) -> Result<bool, Failure> {
        let mut has_changed = false;
        // Bounded, so that a program that never stops writing cannot delay a signal.
        let waiting: Vec<_> = (0..node.events.len()).map_while(|_| node.events.try_recv().ok()).collect();
        for event in [first].into_iter().chain(waiting) {
            match event {
                NodeEvent::Changed => has_changed = true,
                NodeEvent::Started(id) => {
                    let execution = self.labelled(&id.to_string()).await?;
                    self.started.insert(id, execution);
                }
                NodeEvent::Output(id, attempt, chunk) => self.print(id, attempt, chunk)?,
                NodeEvent::AttemptFailed(id, attempt) => self.failed_attempts.push((id, attempt)),
                NodeEvent::Stopped(reason) => return Err(stopped(&reason)),
            }
        }
        Ok(has_changed)
    }

    /// Reads the node's state. Returns the run's execution if it has ended.
    async fn refresh(&mut self, node: &mut TemporaryNode) -> Result<Option<ApiResponse>, Failure> {
        loop {
            let response = self.client.execute(&Request::get(["api", "executions", &self.run.id])).await?;
            self.run = response.parse()?;
            let approvals = match self.run.is_workflow && !has_ended(&self.run) {
                true => self.client.fetch_all(&Request::get(["api", "approvals"])).await?,
                false => Vec::new(),
            };

            // Output that was written meanwhile precedes a question and the outcome.
            let has_changed = match node.events.try_recv() {
                Ok(event) => self.receive(event, node).await?,
                Err(_) => false,
            };
            if has_ended(&self.run) {
                return Ok(Some(response));
            }
            self.announce_retries().await?;
            self.ask(&approvals).await?;
            if !has_changed {
                return Ok(None);
            }
        }
    }

    /// Fetches an execution. If it belongs to a call, its `step` begins with the calling step, as in `logs`.
    async fn labelled(&self, id: &str) -> Result<Execution, Failure> {
        let mut execution = self.fetch(id).await?;
        let mut owner = if execution.step.is_some() { execution.run_id.clone() } else { id.to_owned() };
        while owner != self.run.id
            && let Some(calling_run) = self.fetch(&owner).await?.calling_run_id
        {
            let steps = self.executions_of(&calling_run).await?;
            let caller = steps.iter().find(|step| step.called_execution_id.as_ref() == Some(&owner));
            let path = format!("{}/{}", caller.map(label).unwrap_or_default(), label(&execution));
            execution.step = Some(path.trim_end_matches('/').to_owned());
            execution.matrix = None;
            owner = calling_run;
        }
        Ok(execution)
    }

    async fn fetch(&self, id: &str) -> Result<Execution, Failure> {
        self.client.fetch(&Request::get(["api", "executions", id])).await
    }

    async fn executions_of(&self, run: &str) -> Result<Vec<Execution>, Failure> {
        self.client.fetch_all(&Request::get(["api", "executions", ""]).query("run_id", Some(run))).await
    }

    /// Sends a request about an execution, which may have ended by now.
    async fn post(&self, id: &str, action: &str) -> Result<(), Failure> {
        match self.client.execute(&Request::post(["api", "executions", id, action])).await {
            Err(Failure::Refused(problem)) if matches!(problem.status, 404 | 409) => Ok(()),
            sent => sent.map(drop),
        }
    }

    fn is_stand_in(&self, execution: &Execution) -> bool {
        execution.run_id == self.run.id
            && self.only_step.is_some_and(|only| execution.step.as_deref() != Some(only))
    }

    fn print(&mut self, id: ExecutionId, attempt: u32, chunk: OutputChunk) -> Result<(), Failure> {
        let Some(execution) = self.started.get(&id) else { return Ok(()) };
        // Any other line of a stand-in says that it could not repeat its step.
        let is_routine = chunk.text.starts_with("exit code ")
            || chunk.text.starts_with("kept ")
            || chunk.text.ends_with("matches no file");
        if self.output_failure.is_some() || is_routine && self.is_stand_in(execution) {
            return Ok(());
        }

        let stream = match chunk.stream {
            OutputStream::Stdout => "stdout",
            OutputStream::Stderr => "stderr",
            OutputStream::System => "system",
        };
        let line = LogLine { at: chunk.at.to_string(), stream: stream.into(), text: chunk.text, attempt };
        let step = Some(execution).filter(|execution| execution.step.is_some());
        self.output_failure = self.printer.show(WithJson::new(line)?, step).err();
        Ok(())
    }

    /// Explains the silence between two attempts.
    async fn announce_retries(&mut self) -> Result<(), Failure> {
        for (id, attempt) in std::mem::take(&mut self.failed_attempts) {
            let execution = self.fetch(&id.to_string()).await?;
            if execution.attempt > attempt || execution.status == Status::Retrying {
                let step = self.started.get(&id).map(label).filter(|step| !step.is_empty());
                let step = step.map(|step| format!(" of `{}`", visible(&step))).unwrap_or_default();
                note(&format!("attempt {attempt}{step} failed, and is retried"));
            } else if !has_ended(&execution) {
                self.failed_attempts.push((id, attempt));
            }
        }
        Ok(())
    }

    /// Asks for the oldest approval, unless a question is open.
    async fn ask(&mut self, approvals: &[Approval]) -> Result<(), Failure> {
        self.question.take_if(|asked| approvals.iter().all(|approval| approval.id != asked.approval));
        let Some(approval) = approvals.first().filter(|_| self.question.is_none()) else { return Ok(()) };
        let subject = format!("`{}` of `{}`", approval.step, visible(&approval.task_name));
        if !io::stdin().is_terminal() {
            note(&format!(
                "error: the approval {subject} is rejected, because there is no terminal to ask on"
            ));
            return self.post(&approval.id, "reject").await;
        }

        let later = match approval.later_steps.join(", ") {
            none if none.is_empty() => none,
            steps => format!(", which is followed by {steps}"),
        };
        note(&format!("approve {subject}{later}? type `yes` or `no`"));
        self.await_reply(Question {
            approval: approval.id.clone(),
            schemas: asked_schemas(approval),
            replies: None,
        })
    }

    fn await_reply(&mut self, question: Question) -> Result<(), Failure> {
        self.question = Some(question);
        if self.reply.is_none() {
            let (sender, reply) = oneshot::channel();
            let read = move || {
                drop(sender.send(io::stdin().lines().next().and_then(Result::ok).unwrap_or_default()))
            };
            std::thread::Builder::new().spawn(read).map_err(Failure::stopped)?;
            self.reply = Some(reply);
        }
        Ok(())
    }

    async fn decide(&mut self, reply: &str) -> Result<(), Failure> {
        self.reply = None;
        let Some(mut question) = self.question.take() else { return Ok(()) };
        if let Some(replies) = &mut question.replies {
            replies.push(reply.to_owned());
        } else if !matches!(reply.trim().to_ascii_lowercase().as_str(), "y" | "yes") {
            return self.post(&question.approval, "reject").await;
        }
        let replies = question.replies.get_or_insert_default();
        if let Some((name, schema)) = question.schemas.iter().nth(replies.len()) {
            note(&visible(&format!("type a value for {}", asked_line(name, &schema.to_string()))));
            return self.await_reply(question);
        }

        // An empty line takes the default.
        let given = question.schemas.keys().zip(&*replies).filter(|(_, text)| !text.is_empty());
        let values =
            typed_values(&question.schemas, &given.map(|(name, text)| (&**name, &**text)).collect_tree());
        let request = Request::post(["api", "executions", &question.approval, "approve"]);
        match self.client.execute(&request.body(format!(r#"{{"parameters":{values}}}"#))).await {
            Err(Failure::Refused(problem)) if matches!(problem.status, 404 | 409) => Ok(()),
            // Invalid values leave only a rejection.
            Err(refusal @ Failure::Refused(_)) => {
                note(&format!("error: {refusal}"));
                self.post(&question.approval, "reject").await
            }
            sent => sent.map(drop),
        }
    }

    /// Prints the outcome, and fails unless something ran and succeeded.
    async fn report(self, response: &ApiResponse) -> Result<(), Failure> {
        let mut steps = Vec::new();
        let mut executions = Vec::new();
        if self.run.is_workflow {
            steps = self.client.fetch::<Run>(&Request::get(["api", "runs", &self.run.id])).await?.steps;
            steps.retain(|step| {
                step.name.is_some() && (self.only_step.is_none() || step.name.as_deref() == self.only_step)
            });
            executions = self.executions_of(&self.run.id).await?;
        }
        let outcome = self.outcome(&steps);

        let mut text = if steps.is_empty() { String::new() } else { table(&steps, &executions) };
        if let Some(result) = result_of(&self.run).filter(|_| outcome.is_ok()) {
            text += &format!("result: {}\n", visible(result));
        }
        // Stand-ins are no steps of the user's.
        let summary = response.parse::<Execution>()?.step_summary().filter(|_| self.only_step.is_none());
        let status = with_summary("succeeded", summary);
        text.extend(outcome.as_ref().ok().map(|subject| format!("{subject} {status}\n")));
        let printed = self.printer.finish().and_then(|screen| match screen.output {
            Output::Json => screen.line(response.body.trim_end()),
            Output::Table => screen.formatted(&text),
        });
        outcome?;
        self.output_failure.map_or(printed, Err)
    }

    /// Returns the name of what has succeeded. `steps` are those that were meant to run.
    fn outcome(&self, steps: &[Step]) -> Result<String, Failure> {
        let run = &self.run;
        let (subject, status, why) = match (self.only_step, steps) {
            // A stand-in that fails as its recorded step did also fails the run.
            (Some(name), [Step { status: Some(status), error, reason, .. }]) => {
                (format!("the step `{name}`"), status, error.as_ref().or(reason.as_ref()))
            }
            _ => (
                format!("`{}`", visible(run.task_label())),
                &run.status,
                run.error.as_ref().or(run.reason.as_ref()),
            ),
        };
        let why = why.map(|why| format!(": {}", visible(why))).unwrap_or_default();
        if *status == Status::Skipped {
            return Err(Failure::stopped(format!("nothing ran: {subject} was skipped{why}")));
        }
        if *status != Status::Succeeded {
            return Err(Failure::stopped(format!("{subject} ended as {status}{why}")));
        }

        // An approval and a no-op start no attempt. A call has run only if its task has.
        let has_run = |step: &Step| {
            step.status.as_ref().is_some_and(|status| *status == Status::Succeeded)
                && step.called_execution_id.is_none()
                && step.matrix.as_ref().is_none_or(|matrix| !matrix.items.is_empty())
        };
        let has_attempts = self.started.values().any(|execution| !self.is_stand_in(execution));
        if run.is_workflow && !has_attempts && !steps.iter().any(has_run) {
            return Err(Failure::stopped("nothing ran: each step was skipped, or its matrix has no items"));
        }
        Ok(subject)
    }
}

fn result_of(execution: &Execution) -> Option<&str> {
    execution.result.as_ref().map(|result| result.get()).filter(|result| *result != NO_RESULT)
}

fn table(steps: &[Step], executions: &[Execution]) -> String {
    let mut table = Table::new(["STEP", "STATUS", "DETAIL"]).narrowing(&[Narrow::Below("DETAIL")]);
    for step in steps {
        let own = executions.iter().find(|execution| step.execution_id.as_ref() == Some(&execution.id));
        let detail = step.error.as_deref().or(step.reason.as_deref()).or(own.and_then(result_of));
        table.row([
            or_empty(&step.name),
            step.status.as_ref().map_or_else(|| "not reached".into(), ToString::to_string),
            step_detail(step, detail.map(str::to_owned)),
        ]);
    }
    table.to_string()
}
