//! *quarantine-kept*: a quarantine changes only by its own events. Each change of it or of its task records the earlier value
//! from the state, and that value must be the one that was last set.

use escapement_base::identifier::TaskId;
use escapement_domain::executions::test_exemption::Exemption;
use escapement_domain::messages::event::Event;
use escapement_domain::tasks::change::{ChangeEvent, Saved, Subject};

use super::{Checked, ensure};

#[derive(Default)]
pub(super) struct QuarantineChecker {
    set: Vec<(TaskId, Exemption)>,
    /// The earlier value that the last record has kept.
    replaced: Option<Exemption>,
}

impl QuarantineChecker {
    pub(super) fn read(&mut self, event: &Event) -> Checked {
        let replaced = self.replaced.take();
        let is_kept = match event {
            Event::Exemption { change, task, .. } => {
                let at = self.set.iter().position(|(id, it)| id == task && it.target == *change.target());
                let expected = at.map(|at| self.set.remove(at).1);
                self.set.extend(change.exemption().map(|it| (*task, it.clone())));
                replaced == expected
            }
            Event::Change(change, _) => match &**change {
                ChangeEvent::Replaced { before: Saved::Exemption(before, _), .. } => {
                    self.replaced = Some(Exemption::clone(before));
                    true
                }
                ChangeEvent::Replaced { subject: Subject::Task(task), before: Saved::Task(saved) } => {
                    self.set.iter().all(|(id, it)| id != task || saved.lineage.exemptions.all().contains(it))
                }
                _ => true,
            },
            _ => true,
        };
        ensure(is_kept, "quarantine-kept", || {
            "the state differs from the quarantine that was last set".into()
        })
    }
}
