//! The open executions in a snapshot.
//!
//! From format 24, an execution has its rules and its definition only if they differ from the expected ones: the last that were
//! written for the same version and step of its task, or else the task's own. They are compared by value, because replicas
//! differ in what they share in memory.

use std::collections::BTreeMap;
use std::io::{self, Read};
use std::sync::{Arc, LazyLock};

use escapement_base::codec::CodecError;
use escapement_base::identifier::{ExecutionId, TaskId, TenantId};
use escapement_base::planted::Bug;
use escapement_base::timestamp::Timestamp;
use escapement_schedule::trigger::Trigger;
use serde::{Deserialize, Serialize};

use super::accounts::Sources;
use super::index::Index;
use super::slots::Slots;
use super::snapshot::SnapshotError;
use super::snapshot_parts::{PartWriter, read_part};
use crate::encoding::capability::Capability;
use crate::executions::inputs::ExecutionInputs;
use crate::executions::rules::opening::share_names;
use crate::executions::state::{CancelCause, Execution, Occurrence, Stage};
use crate::tasks::action::{Action, Operation};
use crate::tasks::decide::OpenExecutions;
use crate::tasks::definition::Definition;
use crate::tasks::scheduling_rules::SchedulingRules;
use crate::tasks::sealed::Sealed;

const WHAT: &str = "snapshot execution";

/// An execution without its rules and definition. It does not compile if it lacks a field.
#[derive(Serialize, Deserialize)]
#[serde(remote = "Execution")]
struct Bare {
    id: ExecutionId,
    task: TaskId,
    slot: u32,
    tenant: TenantId,
    task_version: u32,
    occurrence: Occurrence,
    scheduled_at: Timestamp,
    fired_at: Timestamp,
    queued_at: Timestamp,
    log_index: u64,
    correlation_id: Arc<str>,
    #[serde(skip, default = "no_rules")]
    rules: Arc<SchedulingRules>,
    #[serde(skip, default = "no_definition")]
    definition: Sealed,
    priority: u8,
    turn: u64,
    stage: Stage,
    attempts: u32,
    failures: u32,
    cancelling: Option<CancelCause>,
    retry_items: Option<Sealed>,
    cause: Option<Sealed>,
    requested_by: Option<Arc<str>>,
    losses: u32,
    binding: Option<Arc<ExecutionInputs>>,
}

/// Stands in for the rules and the definition while an execution is decoded.
static PLACEHOLDER: LazyLock<(Arc<SchedulingRules>, Sealed)> = LazyLock::new(|| {
    let action = Action::Builtin { operation: Operation::Noop, parameters: None };
    let definition = Definition::new("", Trigger::Manual, action);
    (Arc::new(SchedulingRules::of(&definition)), Sealed::definition(&definition))
});

fn no_rules() -> Arc<SchedulingRules> {
    PLACEHOLDER.0.clone()
}

fn no_definition() -> Sealed {
    PLACEHOLDER.1.clone()
}

#[derive(Serialize)]
struct BorrowedPart<'a>(
    #[serde(with = "Bare")] &'a Execution,
    Option<&'a SchedulingRules>,
    Option<&'a Sealed>,
);

#[derive(Deserialize)]
struct Part(#[serde(with = "Bare")] Execution, Option<Arc<SchedulingRules>>, Option<Sealed>);

/// A task, its version and a step.
type Source = (TaskId, u32, Option<u16>);

/// The rules and definitions that the next executions are expected to have.
struct Expected<'a> {
    tasks: &'a Slots,
    written: BTreeMap<Source, (Arc<SchedulingRules>, Sealed)>,
}

impl Expected<'_> {
    fn of(&self, open: &Execution) -> (Option<&Arc<SchedulingRules>>, Option<&Sealed>) {
        match self.written.get(&source_of(open)) {
            Some((rules, definition)) => (Some(rules), Some(definition)),
            None => self.tasks.get(open.slot).map(|task| (&task.rules, &task.definition)).unzip(),
        }
    }

    fn note(&mut self, open: &Execution) {
        self.written.insert(source_of(open), (open.rules.clone(), open.definition.clone()));
    }

    /// The rules and the definition of an execution, each if it is not the expected one.
    fn differences<'e>(&self, open: &'e Execution) -> BorrowedPart<'e> {
        let (rules, definition) = self.of(open);
        let rules = (rules != Some(&open.rules)).then_some(&*open.rules);
        BorrowedPart(open, rules, (definition != Some(&open.definition)).then_some(&open.definition))
    }
}

fn source_of(open: &Execution) -> Source {
    let step = if let Occurrence::Step { step, .. } = open.occurrence { Some(step) } else { None };
    (open.task, open.task_version, step)
}

pub(crate) fn write_executions(
    all: &OpenExecutions,
    tasks: &Slots,
    writer: &mut PartWriter<'_>,
) -> io::Result<()> {
    let mut expected = Expected { tasks, written: BTreeMap::new() };
    for open in all.values() {
        let part = expected.differences(open);
        writer.put(&part)?;
        if part.1.is_some() || part.2.is_some() {
            expected.note(open);
        }
    }
    Ok(())
}

pub(crate) fn read_executions(
    format: u8,
    count: u64,
    tasks: &Slots,
    index: &Index,
    sources: &mut Sources,
    reader: &mut dyn Read,
) -> Result<OpenExecutions, SnapshotError> {
    let mut all = BTreeMap::new();
    let mut expected = Expected { tasks, written: BTreeMap::new() };
    for _ in 0..count {
        let Part(mut open, rules, definition) = if Capability::BoundedSnapshots.is_in(format) {
            read_part(WHAT, reader)?
        } else {
            read_whole(&expected, reader)?
        };

        let differs = rules.is_some() || definition.is_some();
        let (usual_rules, usual_definition) = expected.of(&open);
        let missing = || CodecError::Malformed { what: WHAT, detail: "it has no definition".into() };
        open.rules = rules.or_else(|| usual_rules.cloned()).ok_or_else(missing)?;
        open.definition = definition.or_else(|| usual_definition.cloned()).ok_or_else(missing)?;
        if differs {
            expected.note(&open);
        }

        share_names(&mut open, &all);
        if !Bug::ForgetfulSnapshot.is_planted() {
            sources.opened(&mut open, tasks, index);
            all.insert(open.id, Arc::new(open));
        }
    }
    Ok(all)
}

/// Reads an execution of an earlier format, so that it shares what it repeats.
fn read_whole(expected: &Expected<'_>, reader: &mut dyn Read) -> Result<Part, SnapshotError> {
    let mut open: Execution = read_part(WHAT, reader)?;
    open.binding = open.binding.as_ref().map(ExecutionInputs::without_large_item);

    let BorrowedPart(_, rules, definition) = expected.differences(&open);
    let rules = rules.map(|_| open.rules.clone());
    let definition = definition.cloned();
    Ok(Part(open, rules, definition))
}

#[cfg(test)]
mod pins {
    use escapement_base::codec;

    use super::*;

    impl Serialize for Part {
        fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
            BorrowedPart(&self.0, self.1.as_deref(), self.2.as_ref()).serialize(serializer)
        }
    }

    escapement_pins::pin!("snapshot_executions": Part);
}
