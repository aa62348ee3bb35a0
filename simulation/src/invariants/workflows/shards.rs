//! *shards-agree*: the succeeded shards of a combination have divided the same list by the same durations, in all their attempts.

use escapement_base::identifier::ExecutionId;
use escapement_domain::executions::state::Status;
use escapement_domain::messages::event::Event;
use escapement_domain::messages::record::Hash;
use escapement_domain::workflows::split::RECEIPT_PATH;

use super::{Checked, Checker, ensure};

/// The latest execution of a shard.
pub(super) struct Shard {
    /// Its run, step and combination.
    group: (ExecutionId, usize, u32),
    item: u32,
    history: u64,
    receipts: Vec<Hash>,
}

impl Checker {
    /// Must see an event after the model.
    pub(super) fn read_shard(&mut self, event: &Event) -> Checked {
        let Some(place) = event.execution().and_then(|id| self.steps.get(&id)) else { return Ok(()) };
        let Some(run) = self.runs.get(&place.run) else { return Ok(()) };
        let Some((item, count)) = place.item.zip(run.step(place.step).options.split) else { return Ok(()) };
        let group = (place.run, place.step, item / count);
        let is_own = |shard: &Shard| shard.group == group && shard.item == item;

        match event {
            Event::TaskScheduled { binding: Some(binding), .. } => {
                let shard = binding
                    .options
                    .shard
                    .as_ref()
                    .filter(|it| (it.index, it.count) == (item % count + 1, count));
                let shard =
                    shard.ok_or(("shards-agree", format!("item {item} of {group:?} has the wrong shard")))?;
                self.shards.retain(|shard| !is_own(shard));
                self.shards.push(Shard { group, item, history: shard.history, receipts: Vec::new() });
            }
            Event::TaskRetry { ended, .. } | Event::TaskCompleted { ended, .. } => {
                let receipt = ended.artifacts.iter().find(|artifact| &*artifact.path == RECEIPT_PATH);
                if let Some((shard, receipt)) =
                    self.shards.iter_mut().find(|shard| is_own(shard)).zip(receipt)
                {
                    shard.receipts.push(receipt.sha256);
                }
            }
            _ => return Ok(()),
        }

        let mut first = None;
        for shard in self.shards.iter().filter(|shard| shard.group == group) {
            if run.steps[place.step].executions.get(&Some(shard.item)) != Some(&Some(Status::Succeeded)) {
                continue;
            }
            for receipt in &shard.receipts {
                let used = (shard.history, receipt);
                ensure(*first.get_or_insert(used) == used, "shards-agree", || {
                    format!("the shards of {group:?} have succeeded with different lists or durations")
                })?;
            }
        }
        Ok(())
    }
}
