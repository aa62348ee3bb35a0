//! Alterations for the invariants whose workload is not in the profile `calm`.

use escapement_domain::executions::state::Holder;
use escapement_domain::hosts::AgentEvent;
use escapement_domain::messages::event::{Event, RequeueCause};
use escapement_domain::messages::record::Record;
use escapement_domain::tasks::sealed::Sealed;
use escapement_service::monitoring::problems::ProblemKind;

use super::edits::{alter, drop_all, duplicate_where, later};
use super::{Alteration, assert_detected};
use crate::evidence::Evidence;
use crate::profile::Profile;

pub(super) const ALTERATIONS: [(Profile, &[Alteration]); 4] = [
    (Profile::Timers, &TIMERS),
    (Profile::Workflows, &WORKFLOWS),
    (Profile::Agents, &AGENTS),
    (Profile::Problems, &PROBLEMS),
];

const TIMERS: [Alteration; 5] = [
    ("rate", "all attempts start at once", |evidence| {
        alter(evidence, |record| {
            record.header.at.0 = 0;
            true
        })
    }),
    ("per-key", "no execution succeeds before the next one starts", |evidence| {
        drop_all(evidence, |event| matches!(event, Event::TaskCompleted { .. }))
    }),
    ("expired", "no task is deleted", |evidence| {
        drop_all(evidence, |event| matches!(event, Event::TaskDeleted { .. }))
    }),
    ("expired", "a task is deleted before it has finished", |evidence| {
        drop_all(evidence, |event| matches!(event, Event::TaskCompleted { .. }))
    }),
    ("leased", "jobs that were lost twice share their worker", |evidence| {
        for record in std::mem::take(&mut evidence.records) {
            if let Event::TaskStarted { task, execution, holder: Holder::Outside { .. }, .. } = record.event {
                let cause = RequeueCause::WorkerLost { token: record.header.sequence };
                let lost = Record { event: Event::TaskRequeued { task, execution, cause }, ..record.clone() };
                evidence.records.extend([record.clone(), lost.clone(), record.clone(), lost]);
            }
            evidence.records.push(record);
        }
        drop_all(evidence, |event| matches!(event, Event::TaskCompleted { .. }))
    }),
];

const WORKFLOWS: [Alteration; 6] = [
    ("watermark", "runs read values from results that were cut", |evidence| {
        alter(evidence, |record| {
            let Event::TaskCompleted { result: Some(result), .. } = &mut record.event else { return false };
            *result = Sealed::in_clear(br#"{"last":{"$truncated":""}}"#.to_vec());
            true
        })
    }),
    ("formatted", "no format is adopted", |evidence| {
        drop_all(evidence, |event| matches!(event, Event::FormatAdopted(..)))
    }),
    ("names", "all tasks are created with one name", |evidence| {
        for record in &mut evidence.records {
            if let Event::TaskCreated { definition, .. } = &mut record.event {
                let mut renamed = definition.open_definition().expect("a definition");
                renamed.name = "shared".into();
                *definition = Sealed::definition(&renamed);
            }
        }
        true
    }),
    ("members", "an attempt starts without a member", |evidence| drop_all(evidence, is_assignment)),
    ("members", "a member is assigned while it is in use", |evidence| {
        duplicate_where(evidence, is_assignment)
    }),
    ("members", "an assigned name is no member of the pool", |evidence| {
        drop_all(evidence, |event| matches!(event, Event::PoolMembers { .. }))
    }),
];

const AGENTS: [Alteration; 1] =
    [("silent-timeouts", "an attempt is given up before its timeout", |evidence| {
        alter(evidence, |record| {
            matches!(record.event, Event::Agent(AgentEvent::Acceptance { .. }, _))
                && later(&mut record.header.at)
        })
    })];

const PROBLEMS: [Alteration; 8] = [
    ("listed", "failures are not listed", |evidence| unlist(evidence, ProblemKind::Failed)),
    ("listed", "missing occurrences are not listed", |evidence| unlist(evidence, ProblemKind::Missing)),
    ("listed", "waits are not listed", |evidence| unlist(evidence, ProblemKind::Waiting)),
    ("listed", "disabled owners are not listed", |evidence| unlist(evidence, ProblemKind::Blocked)),
    ("listed", "hosts that were left out are not listed", |evidence| unlist(evidence, ProblemKind::LeftOut)),
    ("listed", "a wait stays listed", |evidence| keep_listed(evidence, ProblemKind::Waiting)),
    ("listed", "a missing occurrence stays listed", |evidence| keep_listed(evidence, ProblemKind::Missing)),
    ("listed", "a host stays listed", |evidence| keep_listed(evidence, ProblemKind::LeftOut)),
];

fn unlist(evidence: &mut Evidence, kind: ProblemKind) -> bool {
    evidence.problem_lists.iter_mut().for_each(|list| list.problems.retain(|problem| problem.kind != kind));
    true
}

/// Adds every problem of a kind that was ever listed to its tenant's last list.
fn keep_listed(evidence: &mut Evidence, kind: ProblemKind) -> bool {
    let all = evidence.problem_lists.iter().flat_map(|list| &list.problems);
    let earlier = Vec::from_iter(all.filter(|problem| problem.kind == kind).cloned());
    let last = evidence.problem_lists.iter_mut().rfind(|list| !list.problems.is_empty());
    last.map(|list| list.problems.extend(earlier)).is_some()
}

fn is_assignment(event: &Event) -> bool {
    matches!(event, Event::MembersAssigned { .. })
}

#[test]
#[ignore = "long"]
fn the_invariants_of_other_profiles_detect_their_alterations() {
    for (profile, alterations) in ALTERATIONS {
        assert_detected(profile, 60_000, alterations.to_vec());
    }
}
