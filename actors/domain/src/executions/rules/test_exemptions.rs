//! Sets and ends the [exemptions](crate::executions::test_exemption) of a task's tests.

use escapement_base::codec::Since;
use escapement_base::identifier::TaskId;

use crate::executions::test_exemption::{
    EXEMPTIONS_BYTES_MAX, ExemptionChange, Exemptions, QUARANTINES_MAX, count_cases, text_bytes,
};
use crate::messages::event::Event;
use crate::messages::record::Record;
use crate::messages::response::{Accepted, Rejection};
use crate::state::ClusterState;
use crate::state::apply::{ApplyContext, check_limit};

impl ApplyContext<'_> {
    pub(crate) fn change_exemption(
        &mut self,
        task: TaskId,
        change: &ExemptionChange,
    ) -> Result<Accepted, Rejection> {
        let exemptions = &self.own_task(task)?.activity.carryover.exemptions;
        let current = exemptions.get(change.target());
        let [now, wanted] = [current, change.exemption()].map(|it| it.map(|it| (it.until, &it.reason)));
        if now == wanted {
            return Ok(Accepted::Done);
        }

        let mut change = change.clone();
        if let ExemptionChange::Set(new) = &mut change {
            new.by = self.owner();
            new.since = current.filter(|it| it.is_in_force(self.at)).map_or(self.at, |it| it.since);
        }
        let after = exemptions.after(&change, self.at);
        check_limit("quarantined cases of a task", count_cases(after.all()), QUARANTINES_MAX)?;
        check_limit(
            "bytes in the quarantines and exclusions of a task",
            text_bytes(after.all()),
            EXEMPTIONS_BYTES_MAX,
        )?;

        self.record(self.tenant, Event::Exemption { change: Box::new(change), task, since: Since });
        Ok(Accepted::Done)
    }
}

impl ClusterState {
    pub(crate) fn evolve_exemption(&mut self, record: &Record, task: TaskId, change: &ExemptionChange) {
        let Some(task) = self.task(record.header.tenant, task) else { return };
        let exemptions = task.activity.carryover.exemptions.after(change, record.header.at);
        self.set_exemptions(task.slot, exemptions);
    }

    pub(crate) fn set_exemptions(&mut self, slot: u32, exemptions: Exemptions) {
        let Some(task) = self.tasks.get_mut(slot) else { return };
        let before = task.activity.carryover.exemptions.memory_bytes();
        self.accounts.tasks.replace(task.tenant, before, exemptions.memory_bytes());
        task.activity.change(|activity| activity.carryover.change(|it| it.exemptions = exemptions));
    }
}
