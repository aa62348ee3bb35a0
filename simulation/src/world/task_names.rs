//! The names of the tasks that simulated clients write.
//!
//! A definition's name says what kind of task it is, and many tasks are of one kind. So each request numbers its tasks,
//! unless it asks for the name of another task on purpose.

use escapement_base::identifier::TaskId;
use escapement_domain::encoding::capability::Capability;
use escapement_domain::tasks::definition::Definition;

use super::World;
use crate::evidence::ClientRequest;

/// Separates the kind of a task from its number.
const NUMBER_SIGN: char = '#';

/// The name of a task without its number.
pub(crate) fn kind_of(name: &str) -> &str {
    name.split(NUMBER_SIGN).next().unwrap_or(name)
}

impl World {
    /// Numbers the definitions of an operation, except those that have the name of an existing task.
    pub(super) fn number_tasks(&self, tenant: &str, request: &mut ClientRequest, operation: usize) {
        let is_unnumbered = |definition: &Definition| !definition.name.unscoped().contains(NUMBER_SIGN);
        match request {
            ClientRequest::Create(definitions) | ClientRequest::CreateAll(definitions) => {
                for (place, definition) in definitions.iter_mut().filter(|it| is_unnumbered(it)).enumerate() {
                    definition.name =
                        format!("{}{NUMBER_SIGN}{operation}.{place}", definition.name.unscoped()).into();
                }
            }
            // An update renames its task only if it changes its kind.
            ClientRequest::Update(task, definition) if is_unnumbered(definition) => {
                let present = self.name_of(tenant, *task).filter(|name| definition.name == kind_of(name));
                definition.name = present
                    .unwrap_or_else(|| format!("{}{NUMBER_SIGN}{operation}", definition.name.unscoped()))
                    .into();
            }
            _ => {}
        }
    }

    /// Gives the last definition of a request the name of this task, if the format refuses that.
    pub(super) fn request_name_of(&self, tenant: &str, task: TaskId, request: &mut ClientRequest) {
        let definition = match request {
            ClientRequest::Create(definitions) | ClientRequest::CreateAll(definitions) => {
                definitions.last_mut()
            }
            ClientRequest::Update(_, definition) => Some(&mut **definition),
            _ => None,
        };
        let format = self.home(tenant).ledger.borrow().state().format();
        if let Some((definition, name)) = definition.zip(self.name_of(tenant, task))
            && Capability::UniqueNames.is_in(format)
        {
            definition.name = name.into();
        }
    }

    fn name_of(&self, tenant: &str, task: TaskId) -> Option<String> {
        let ledger = self.home(tenant).ledger.borrow();
        let task = ledger.state().task(ledger.state().tenant_number(tenant)?, task)?;
        Some(task.definition.header().ok()?.unscoped_name().to_owned())
    }
}
