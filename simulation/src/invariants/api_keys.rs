//! The invariants of API keys. Which keys a disabled user takes along is derived here, and never read from a record.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use escapement_base::timestamp::Timestamp;
use escapement_domain::messages::event::{Event, SkipReason};
use escapement_domain::messages::record::Record;
use escapement_domain::tenants::security::{API_KEY_SUBJECT, SecurityEvent, Suspension};
use escapement_domain::workflows::WorkflowEvent;

use crate::evidence::{Evidence, Violation};
use crate::world::api_keys::{OWNER, Probe};

/// How often the probes have met each case.
#[derive(Debug, Default)]
pub struct Coverage {
    /// A replaced secret within its overlap.
    pub overlapping: u64,
    /// A secret of a suspended key.
    pub suspended: u64,
    /// An approval that was granted.
    pub approved: u64,
}

struct Secret {
    digest: [u8; 32],
    people: BTreeSet<Arc<str>>,
    until: Timestamp,
}

#[derive(Default)]
struct Key {
    secrets: Vec<Secret>,
    suspended_with: BTreeSet<Arc<str>>,
}

#[derive(Default)]
struct Model {
    keys: BTreeMap<Arc<str>, Key>,
}

impl Model {
    /// The people who can have sent the request of a record.
    fn senders(&self, record: &Record) -> BTreeSet<Arc<str>> {
        let Some(name) = record.header.actor.strip_prefix(API_KEY_SUBJECT) else {
            return [record.header.actor.clone()].into();
        };
        let secrets = self.keys.get(name).into_iter().flat_map(|key| &key.secrets);
        secrets.filter(|it| record.header.at < it.until).flat_map(|it| &it.people).cloned().collect()
    }

    fn issue(&mut self, name: &Arc<str>, digest: [u8; 32], record: &Record, overlap_until: Timestamp) {
        let people = self.senders(record);

        let key = self.keys.entry(name.clone()).or_default();
        if !std::mem::take(&mut key.suspended_with).is_empty() {
            key.secrets.clear();
        }
        for secret in &mut key.secrets {
            secret.until = secret.until.min(overlap_until);
        }
        key.secrets.push(Secret { digest, people, until: Timestamp::MAX });
    }

    fn read(&mut self, record: &Record, event: &SecurityEvent) {
        let at = record.header.at;
        match event {
            SecurityEvent::ApiKeyCreated { key, .. } => self.issue(&key.name, key.digest, record, at),
            SecurityEvent::ApiKeyRotated { name, digest, overlap_until, .. } => {
                self.issue(name, *digest, record, *overlap_until);
                // What has ended by the leader's clock stays ended on a node whose clock is behind.
                self.keys.entry(name.clone()).or_default().secrets.retain(|secret| at < secret.until);
            }
            SecurityEvent::ApiKeyRevoked { name, .. } => {
                self.keys.remove(name);
            }
            // Disabling a user again records only the later ones of these.
            SecurityEvent::UserDisabled { subject, .. }
            | SecurityEvent::ApiKeyOverlapsEnded { subject, .. }
            | SecurityEvent::ApiKeysSuspended { cause: Suspension::User(subject), .. }
                if !subject.starts_with(API_KEY_SUBJECT) =>
            {
                for (name, key) in &mut self.keys {
                    if *name == record.header.correlation_id {
                        key.suspended_with.remove(subject);
                        continue;
                    }
                    let has_earlier = |it: &Secret| it.until != Timestamp::MAX && it.people.contains(subject);
                    if key.secrets.iter().any(|secret| has_earlier(secret) && at < secret.until) {
                        key.secrets.retain(|secret| !has_earlier(secret));
                    }
                    if key.secrets.last().is_some_and(|current| current.people.contains(subject)) {
                        key.suspended_with.insert(subject.clone());
                    }
                }
            }
            SecurityEvent::UserEnabled { subject, .. } => {
                for key in self.keys.values_mut() {
                    key.suspended_with.remove(subject);
                }
            }
            SecurityEvent::ApiKeysConfirmed { names, .. } => {
                for name in names {
                    self.keys.entry(name.clone()).or_default().suspended_with.clear();
                }
            }
            _ => {}
        }
    }

    /// The invariant that a node breaks if it disagrees, and whether it must accept the secret.
    fn expect(&self, digest: &[u8; 32], at: Timestamp, coverage: &mut Coverage) -> (&'static str, bool) {
        for key in self.keys.values() {
            let Some(secret) = key.secrets.iter().find(|it| it.digest == *digest && at < it.until) else {
                continue;
            };
            if !key.suspended_with.is_empty() {
                coverage.suspended += 1;
                return ("key-suspended", false);
            }
            coverage.overlapping += u64::from(secret.until != Timestamp::MAX);
            return ("key-valid", true);
        }
        ("key-ended", false)
    }
}

/// Finds the approvals that one person can have both asked for and granted.
fn own_approvals(records: &[Record], coverage: &mut Coverage) -> Vec<Violation> {
    let mut found = Vec::new();
    let mut model = Model::default();
    let mut starters = BTreeMap::new();
    for record in records {
        match &record.event {
            Event::Security(event) => model.read(record, event),
            Event::TaskScheduled { execution, .. } => {
                starters.insert(*execution, model.senders(record));
            }
            Event::Workflow(WorkflowEvent::ApprovalDecided { run, is_granted: true, .. }, _) => {
                coverage.approved += 1;
                if starters.get(run).is_some_and(|people| !people.is_disjoint(&model.senders(record))) {
                    let detail = format!("{} has approved the run {run}", record.header.actor);
                    found.push(Violation { invariant: "key-requester", detail });
                }
            }
            _ => {}
        }
    }
    found
}

/// Checks a run of API keys.
#[must_use]
pub fn judge(evidence: &Evidence, probes: &[Probe]) -> (Vec<Violation>, Coverage) {
    let mut found = evidence.seen.clone();
    let mut changes = Vec::new();
    for record in &evidence.records {
        let stops_task = match &record.event {
            Event::TaskSkipped { reason: SkipReason::OwnerDisabled { .. }, .. } => true,
            Event::Security(event) => {
                changes.push((record, event));
                matches!(event, SecurityEvent::ApiKeyRevoked { name, .. } if **name == *OWNER)
            }
            _ => false,
        };
        if stops_task {
            let detail = format!("record {} stops the task of a key", record.header.sequence);
            found.push(Violation { invariant: "key-tasks", detail });
        }
    }

    let mut probes = Vec::from_iter(probes);
    probes.sort_by_key(|probe| probe.sequence);
    let mut changes = changes.into_iter().peekable();
    let mut model = Model::default();
    let mut coverage = Coverage::default();
    found.extend(own_approvals(&evidence.records, &mut coverage));
    for Probe { sequence, at, secrets } in probes {
        while let Some((record, event)) = changes.next_if(|(record, _)| record.header.sequence <= *sequence) {
            model.read(record, event);
        }
        for (digest, is_accepted) in secrets {
            let (invariant, must_accept) = model.expect(digest, *at, &mut coverage);
            if *is_accepted != must_accept {
                let verb = if *is_accepted { "accepted" } else { "refused" };
                found.push(Violation {
                    invariant,
                    detail: format!("a secret was {verb} at {at}, after record {sequence}"),
                });
            }
        }
    }
    (found, coverage)
}
