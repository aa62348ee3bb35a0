//! Gives each command of a dashboard form an idempotency key of its own.
//!
//! A form may submit several commands, such as "create and run". Under one key, the second command would get the
//! response of the first and have no effect. Commands are numbered per task, so that a repetition which leaves out
//! one task still finds the keys of the others.

use std::collections::BTreeMap;
use std::sync::Arc;

use escapement_actors::intent::Intent;
use escapement_base::identifier::TaskId;
use escapement_domain::messages::command::Idempotency;
use parking_lot::Mutex;

tokio::task_local! {
    /// Any handler may submit commands, so this cannot be an argument.
    static FORM: Arc<FormCommands>;
}

/// Counts the commands of one submission of a form.
#[derive(Debug)]
pub struct FormCommands {
    key: Arc<str>,
    /// The commands with the key, for each task that had any command.
    counts: Mutex<BTreeMap<Option<TaskId>, u32>>,
}

impl FormCommands {
    /// Starts counting for the submission with this idempotency key.
    pub fn new(key: Arc<str>) -> Arc<Self> {
        Arc::new(Self { key, counts: Mutex::default() })
    }

    /// Numbers the commands that a handler submits.
    pub fn track<F: Future>(self: Arc<Self>, handler: F) -> impl Future<Output = F::Output> {
        FORM.scope(self, handler)
    }

    /// Whether no command was submitted.
    pub fn is_empty(&self) -> bool {
        self.counts.lock().is_empty()
    }
}

/// Adds the command's number to the key of a form. Any other key stays as it is.
pub(crate) fn number_key(idempotency: &mut Option<Idempotency>, intent: &Intent) {
    let Ok(form) = FORM.try_with(Arc::clone) else { return };
    let task = if let Intent::OfTask { task, .. } = intent { Some(*task) } else { None };
    let mut counts = form.counts.lock();
    let number = counts.entry(task).or_default();

    // Commands without the key are not counted, because a repetition may need more or fewer of them.
    if let Some(Idempotency { key, .. }) = idempotency
        && key.starts_with(&*form.key)
    {
        *number += 1;
        let task = task.map(|task| task.to_string()).unwrap_or_default();
        *key = format!("{key}/{task}/{number}").into();
    }
}
