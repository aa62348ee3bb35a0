//! What a command says about its selection before it sends a request. Each notice appears once in a process.

use std::sync::Once;

use escapement_security::expiry;

use crate::failure::Failure;
use crate::screen::note;
use crate::selection::{Ambiguity, Selection};
use crate::system;

pub(super) struct Notices {
    target: String,
    source: &'static str,
    ambiguity: Option<Ambiguity>,
    expiry: Option<String>,
}

impl Notices {
    pub(super) fn new(selection: &Selection, token: Option<&str>) -> Self {
        let target = match &selection.name {
            Some(name) => format!("the context {name}"),
            None => selection.context.addresses.concat(),
        };
        let stored = token.filter(|_| selection.name.is_some());
        let expiry = stored.and_then(|token| expiry::token_warning(token, system::now()));
        Self { target, source: selection.source, ambiguity: selection.ambiguity.clone(), expiry }
    }

    pub(super) fn warn(&self) {
        static OVERRIDDEN: Once = Once::new();
        if let Some(Ambiguity::OverriddenContext(name)) = &self.ambiguity {
            let target = &self.target;
            OVERRIDDEN.call_once(|| {
                note(&format!(
                    "warning: using {target} from ESCAPEMENT_ADDRESS, and not the context {name} from ESCAPEMENT_CONTEXT; unset one of them"
                ));
            });
        }

        static WARNED: Once = Once::new();
        if let Some(warning) = &self.expiry {
            WARNED.call_once(|| note(&format!("warning: {warning}; `escapement token mint` makes another")));
        }
    }

    /// Names the target of a change if there is another candidate, or refuses the change.
    pub(super) fn before_change(&self) -> Result<(), Failure> {
        static NAMED: Once = Once::new();
        let Self { target, source, .. } = self;
        match &self.ambiguity {
            None | Some(Ambiguity::OverriddenContext(_)) => {}
            Some(Ambiguity::BothExist) => {
                NAMED.call_once(|| note(&format!("using {target} (selected by {source})")))
            }
            Some(Ambiguity::StoppedProject(token)) => {
                let token = token.display();
                let message = format!(
                    "nothing was changed: this would go to {target}, because the development node of {token} is not running"
                );
                return Err(Failure::stopped(message)
                    .advise("start that node, choose with --context NAME, or delete that file"));
            }
        }
        Ok(())
    }
}
