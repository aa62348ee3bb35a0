//! Batch delivery, for a cluster that writes a format below 17 and so cannot store incidents: during a rolling
//! upgrade, or while its format is pinned.
//!
//! It collects events, records which of them the batch covers, sends the messages, and records the result.
//! Invariant: nothing is sent before the log records the batch, so a new leader that takes over midway sends the
//! same messages with the same ids.

use std::sync::Arc;
use std::time::Duration;

use chrono_tz::Tz;
use escapement_domain::base::identifier::TaskId;
use escapement_domain::base::limits::PROBLEMS_MAX;
use escapement_domain::base::timestamp::Timestamp;
use escapement_domain::encoding::codec::Since;
use escapement_domain::messages::record::Record;
use escapement_domain::monitoring::incident::Detail;
use escapement_domain::monitoring::notification::{Delivery, FailureStreak, NotificationRequest, Settlement};
use escapement_domain::monitoring::rules::notifications::StoredNotification;

use super::composition::{SUBJECTS_WITH_OUTPUT, message_id};
use super::service::{notifier, read_rule};
use super::{
    Channel, Finding, FindingGroup, Findings, Message, NotificationService, ObservedEvent, Phase, Retry,
    Routing, Rule, Subject,
};
use crate::Service;
use crate::context::caller::Caller;
use crate::context::error::ServiceError;
use crate::insight::audit::event_feed::{EventFeed, FeedFilter};

/// A batch is sent after this long without new events.
const QUIET_PERIOD: Duration = Duration::from_secs(1);
/// Maximum delay of a batch while events keep arriving.
const BATCH_DELAY_MAX: Duration = Duration::from_secs(10);
/// Maximum delay before a failure or recovery that sends no message is recorded.
const RECORD_DELAY_MAX: Duration = Duration::from_secs(20);
/// How long a failing channel is retried before the message is abandoned.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(24 * 60 * 60);
/// The first delay between delivery attempts.
const RETRY_DELAY_MIN: Duration = Duration::from_secs(1);
/// The longest delay between delivery attempts.
const RETRY_DELAY_MAX: Duration = Duration::from_secs(5 * 60);
/// Failed delivery attempts before the delay is recorded.
const TRIES_BEFORE_RECORDING: u32 = 3;
/// How often to check whether calendars allow sending again.
const CALENDAR_POLL_INTERVAL: Duration = Duration::from_secs(5);
/// Irrelevant events skipped before the position is recorded. Up to this many are read again after a leader
/// change.
const SKIPPED_EVENTS_MAX: u64 = 50_000;
/// Event types that change a problem's state, whether or not they are notified.
const STATE_CHANGING_EVENTS: [&str; 5] =
    ["TaskFailed", "TaskTimedOut", "TaskLost", "TaskCompleted", "TaskDeleted"];

/// A notification's next batch.
struct Batch {
    up_to: u64,
    groups: Vec<FindingGroup>,
    settlement: Settlement,
}

/// The next escalation that is due for an unacknowledged task: its time and the task.
fn next_escalation(
    stored: &StoredNotification,
    routing: &Routing,
    now: Timestamp,
) -> Option<(Timestamp, TaskId)> {
    let due = |(task, problem): (&TaskId, &FailureStreak)| {
        let step = routing.escalate.get(usize::from(problem.escalated))?;
        let is_over = |(until, _): &(Option<Timestamp>, Arc<str>)| until.is_some_and(|until| until <= now);
        let is_unacknowledged = stored.acknowledged.get(task).is_none_or(is_over);
        Some((problem.told_at.filter(|_| is_unacknowledged)?.plus(step.after), *task))
    };
    stored.problems.iter().filter_map(due).min()
}

impl NotificationService<'_> {
    /// Waits for the next batch of a notification and delivers it.
    pub(super) async fn notify_next_batch(self, tenant: &str, name: &str) -> Result<(), ServiceError> {
        let Some(stored) = self.stored_notification(tenant, name) else { return Ok(()) };
        match self.decrypt_channels(tenant, name, &stored) {
            Ok(routing) => self.notify_through(tenant, name, stored, Ok(&routing)).await,
            Err(reason) => tokio::select! {
                biased;
                () = self.until_decryptable(tenant, name) => Ok(()),
                done = self.notify_through(tenant, name, stored, Err(&reason)) => done,
            },
        }
    }

    /// Records that the pending messages cannot be delivered, and waits until it is cancelled.
    async fn hold_messages(
        self,
        caller: &Caller,
        name: Arc<str>,
        stored: &StoredNotification,
        reason: &str,
    ) -> Result<(), ServiceError> {
        if stored.delayed.as_ref().is_none_or(|(_, recorded)| **recorded != *reason) {
            let delay = NotificationRequest::Delay {
                name,
                version: stored.version,
                error: reason.into(),
                since: Since,
            };
            self.submit_notification_request(caller, delay).await?;
        }
        std::future::pending().await
    }

    /// Waits for a batch and sends it. Returns when it is settled, or after an idle period. If the channels
    /// cannot be decrypted, records why and never returns once there is a message.
    ///
    /// # Errors
    /// [`ServiceError`]: retry after a short delay.
    async fn notify_through(
        self,
        tenant: &str,
        name: &str,
        stored: StoredNotification,
        routing: Result<&Routing, &str>,
    ) -> Result<(), ServiceError> {
        let caller = notifier(tenant, format!("notification-{name}").into());
        let version = stored.version;
        let rule = read_rule(&stored)?;
        if stored.begun.is_none() && !self.may_notify(tenant, &rule) {
            tokio::time::sleep(CALENDAR_POLL_INTERVAL).await;
            return Ok(());
        }
        let next = routing.ok().and_then(|routing| next_escalation(&stored, routing, self.now()));
        if let (Some((at, task)), Ok(routing)) = (next, routing)
            && at <= self.now()
        {
            return self.escalate(&caller, name, &stored, routing, task).await;
        }
        let kinds = rule.events.iter().map(String::as_str).chain(STATE_CHANGING_EVENTS);
        let kinds =
            kinds.chain(rule.notifies_on("TaskLate").then_some("TaskScheduled")).map(str::to_owned).collect();
        let filter = FeedFilter { kinds, ..FeedFilter::default() };
        let mut feed = self.audit_service().event_feed(&caller, filter, Some(stored.settled)).await?;
        let findings = Findings::new(rule.clone(), stored.problems.clone());
        let collector = BatchCollector { service: self.0, caller: &caller, name, rule: &rule, findings };
        let batch = match stored.begun {
            Some(up_to) => collector.up_to(&mut feed, up_to).await?,
            None => {
                let until =
                    next.map(|(at, _)| self.clock().monotonic() + Duration::from(at.since(self.now())));
                collector.until_quiet(&mut feed, stored.settled, until).await?
            }
        };
        let has_passed = batch.up_to > stored.settled + SKIPPED_EVENTS_MAX;
        if batch.groups.is_empty() && batch.settlement.problems.is_empty() && !has_passed {
            return Ok(());
        }
        let name: Arc<str> = name.into();
        let since = Since;
        let mut settlement = batch.settlement;
        if !batch.groups.is_empty() {
            let request =
                NotificationRequest::Begin { name: name.clone(), version, up_to: batch.up_to, since };
            self.submit_notification_request(&caller, request).await?;
            let now = self.stored_notification(tenant, &name);
            if now.is_none_or(|now| now.begun != Some(batch.up_to) || now.version != version) {
                // Another node is the leader, or the notification was changed.
                return Ok(());
            }
            let routing = match routing {
                Ok(routing) => routing,
                Err(reason) => return self.hold_messages(&caller, name, &stored, reason).await,
            };
            settlement.delivery =
                self.send_groups(&caller, &name, version, &routing.channel, &batch.groups).await?;
        }
        let request = NotificationRequest::Settle { name, version, settlement, since };
        self.submit_notification_request(&caller, request).await.map(drop)
    }

    /// Whether a rule's calendars allow sending now. A deleted calendar blocks nothing.
    fn may_notify(self, tenant: &str, rule: &Rule) -> bool {
        let now = self.now();
        self.deps.machine.read(|replica| {
            let Some(tenant) = replica.tenant_number(tenant) else { return true };
            let calendars = rule.calendars.iter().filter_map(|name| replica.calendars().get(tenant, name));
            calendars.into_iter().all(|stored| stored.calendar.permits(now, Tz::UTC))
        })
    }

    /// Sends the next escalation step for an unacknowledged failing task.
    async fn escalate(
        self,
        caller: &Caller,
        name: &str,
        stored: &StoredNotification,
        routing: &Routing,
        task: TaskId,
    ) -> Result<(), ServiceError> {
        let problem = stored.problems.get(&task).copied();
        let step = problem.and_then(|problem| routing.escalate.get(usize::from(problem.escalated)));
        let (Some(problem), Some(step)) = (problem, step) else { return Ok(()) };
        let name: Arc<str> = name.into();
        let version = stored.version;
        let last = self
            .task_service()
            .find_task(caller.tenant(), task)
            .and_then(|task| task.activity.last_execution);
        let told_at = problem.told_at.unwrap_or(problem.since);
        let reason = format!("not acknowledged for {}", step.after);
        let seen = ObservedEvent::again(task, last.map(|last| last.id), told_at, reason);
        let event = seen.event;
        let group =
            FindingGroup { event, count: 1, findings: vec![Finding { seen, problem: Some(problem) }] };
        let mut message = self.message(caller, &name, &group).await;
        let escalated = problem.escalated.saturating_add(1);
        message.id = format!("{}/{name}/{task}/{}/{escalated}", caller.tenant(), told_at.0);
        if let Err(error) = self.deliver_with_retries(caller, &name, version, &step.channel, message).await? {
            tracing::warn!(notification = %name, error, "cannot deliver an escalation");
        }
        let request = NotificationRequest::Escalate { name, version, task, escalated, since: Since };
        self.submit_notification_request(caller, request).await.map(drop)
    }

    async fn send_groups(
        self,
        caller: &Caller,
        name: &Arc<str>,
        version: u32,
        channel: &Channel,
        groups: &[FindingGroup],
    ) -> Result<Delivery, ServiceError> {
        let mut sent = 0;
        let mut given_up = None;
        for group in groups {
            let message = self.message(caller, name, group).await;
            match self.deliver_with_retries(caller, name, version, channel, message).await? {
                Ok(()) => sent += 1,
                Err(error) => given_up = Some((given_up.map_or(0, |(before, _)| before) + 1, error)),
            }
        }
        Ok(match given_up {
            Some((messages, error)) => Delivery::GivenUp { messages, error: error.as_str().into() },
            None => Delivery::Sent { messages: sent },
        })
    }

    /// Retries a message until it is accepted. The inner error says why it was abandoned.
    async fn deliver_with_retries(
        self,
        caller: &Caller,
        name: &Arc<str>,
        version: u32,
        channel: &Channel,
        message: Message,
    ) -> Result<Result<(), String>, ServiceError> {
        let begun = self.clock().monotonic();
        let mut pause = RETRY_DELAY_MIN;
        for tries in 1.. {
            let Err(failure) = self.attempt(caller, channel.clone(), message.clone()).await else { break };
            let error = failure.error;
            tracing::warn!(notification = %name, tenant = caller.tenant(), attempts = tries, error, "cannot deliver a notification");
            if failure.retry == Retry::Never
                || self.clock().monotonic().saturating_sub(begun) > DELIVERY_TIMEOUT
            {
                return Ok(Err(error));
            }
            if tries == TRIES_BEFORE_RECORDING {
                let name = name.clone();
                let error = error.as_str().into();
                let request = NotificationRequest::Delay { name, version, error, since: Since };
                self.submit_notification_request(caller, request).await?;
            }
            tokio::time::sleep(pause).await;
            pause = (pause * 2).min(RETRY_DELAY_MAX);
        }
        Ok(Ok(()))
    }

    async fn message(self, caller: &Caller, name: &str, group: &FindingGroup) -> Message {
        let mut subjects = Vec::new();
        for (place, finding) in group.findings.iter().enumerate() {
            subjects.push(self.subject(caller, finding, place < SUBJECTS_WITH_OUTPUT).await);
        }
        let first = group.findings.first().map(|finding| (finding.seen.sequence, finding.seen.at));
        let (sequence, at) = first.unwrap_or((0, Timestamp(0)));
        Message {
            id: message_id(caller.tenant(), name, sequence, group.event),
            tenant: caller.tenant().into(),
            notification: name.into(),
            event: group.event.into(),
            at,
            count: group.count,
            subjects,
            report: None,
            phase: Phase::Notice,
            more_subjects: Vec::new(),
            notes: Vec::new(),
        }
    }

    /// Collects the details of an event, omitting whatever cannot be found.
    async fn subject(self, caller: &Caller, finding: &Finding, with_output: bool) -> Subject {
        let Finding { seen, problem } = finding;
        let mut subject = Subject {
            failures: problem.map_or(0, |problem| problem.failures),
            since: problem.map(|problem| problem.since),
            ..Subject::from(&Detail::from(seen.clone()))
        };
        self.add_details(caller, &mut subject, with_output).await;
        subject
    }
}

/// Collects a batch of findings.
struct BatchCollector<'a> {
    service: &'a Service,
    caller: &'a Caller,
    name: &'a str,
    rule: &'a Rule,
    findings: Findings,
}

impl BatchCollector<'_> {
    /// Collects all events up to a sequence number that the log has reached.
    async fn up_to(mut self, feed: &mut EventFeed, up_to: u64) -> Result<Batch, ServiceError> {
        loop {
            let (records, has_more) = feed.read().await?;
            self.process(
                records.iter().map(|record| &**record).filter(|record| record.header.sequence <= up_to),
            );
            if feed.seen() >= up_to || !has_more {
                return Ok(self.close(up_to));
            }
        }
    }

    /// Collects events until there is a quiet period.
    async fn until_quiet(
        mut self,
        feed: &mut EventFeed,
        settled: u64,
        until: Option<Duration>,
    ) -> Result<Batch, ServiceError> {
        let clock = self.service.clock();
        // The time of the first finding, and of the first change that sends no message.
        let mut found_at = None;
        let mut changed_at = None;
        loop {
            let timeout = if found_at.is_some() { QUIET_PERIOD } else { RECORD_DELAY_MAX };
            let left = until.map(|until| until.saturating_sub(clock.monotonic()));
            let timeout = left.map_or(timeout, |left| left.min(timeout));
            let records = match tokio::time::timeout(timeout, feed.next()).await {
                Ok(records) => records?,
                Err(_) if found_at.is_some() => break,
                Err(_) => Vec::new(),
            };
            self.process(records.iter().map(|record| &**record));
            let now = clock.monotonic();
            found_at = found_at.or_else(|| (!self.findings.is_empty()).then_some(now));
            changed_at = changed_at.or_else(|| (self.findings.changes() > 0).then_some(now));
            let is_over = |since: Option<Duration>, timeout| {
                since.is_some_and(|since| now.saturating_sub(since) >= timeout)
            };
            let is_full =
                self.findings.changes() >= PROBLEMS_MAX || feed.seen() > settled + SKIPPED_EVENTS_MAX;
            let is_due = until.is_some_and(|until| now >= until);
            if is_full
                || is_due
                || is_over(found_at, BATCH_DELAY_MAX)
                || found_at.is_none() && is_over(changed_at, RECORD_DELAY_MAX)
            {
                break;
            }
        }
        Ok(self.close(feed.seen()))
    }

    fn process<'r>(&mut self, records: impl Iterator<Item = &'r Record>) {
        let service = self.service;
        let tenant = self.caller.tenant();
        let acknowledged = service.deps.machine.read(|replica| {
            let stored = replica.notifications().get(replica.tenant_number(tenant)?, self.name)?;
            Some(stored.acknowledged.clone())
        });
        let acknowledged = acknowledged.unwrap_or_default();
        let covers =
            |task| service.notification_service().is_in_scope(tenant, self.name, self.rule, Some(task));
        let is_acknowledged = |task: TaskId, at: Timestamp| {
            acknowledged.get(&task).is_some_and(|(until, _)| until.is_none_or(|until| at < until))
        };
        for record in records {
            if !super::signals::is_reported_by_its_run(&record.event) {
                self.findings.observe(ObservedEvent::of(record), covers, is_acknowledged);
            }
        }
    }

    fn close(self, up_to: u64) -> Batch {
        let (groups, problems) = self.findings.close();
        Batch { up_to, groups, settlement: Settlement { up_to, problems, delivery: Delivery::Nothing } }
    }
}
