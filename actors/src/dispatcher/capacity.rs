//! Changes the slots and capabilities of a running dispatcher.
//!
//! They travel with the next lease renewal, so the incarnation and its attempts continue.

use std::sync::Arc;
use std::time::Duration;

use actix::{Handler, Message};
use escapement_domain::messages::command::WorkerCapabilities;
use parking_lot::Mutex;

use super::actor::DispatcherActor;
use super::{Dispatcher, DispatcherDependencies};

/// The current dependencies, used to restart the actor after a panic.
pub(super) type SharedDependencies = Arc<Mutex<DispatcherDependencies>>;

struct Reconfigure {
    slots: u32,
    offers: WorkerCapabilities,
}

impl Message for Reconfigure {
    type Result = ();
}

impl Dispatcher {
    /// Changes how many attempts this node runs at once, and which. Running attempts are not affected.
    pub fn reconfigure(&self, slots: u32, offers: WorkerCapabilities) {
        let mut dependencies = self.dependencies.lock();
        dependencies.slots = slots;
        dependencies.offers = offers.clone();
        drop(dependencies);
        self.actor.address().do_send(Reconfigure { slots, offers });
    }
}

impl Handler<Reconfigure> for DispatcherActor {
    type Result = ();

    fn handle(&mut self, Reconfigure { slots, offers }: Reconfigure, ctx: &mut Self::Context) {
        self.dependencies.slots = slots;
        self.dependencies.offers = offers;
        self.renew_after(Duration::ZERO, ctx);
    }
}
