//! The bytes of the public types that are stored, or sent to agents.

use escapement_domain::agent::AgentEnd;
use escapement_domain::agent::borrowed::Borrowed;
use escapement_domain::agent::protocol::{Order, SyncRequest, SyncResponse};
use escapement_domain::codec;
use escapement_domain::command::Command;
use escapement_domain::event::Event;
use escapement_domain::record::RecordHeader;
use escapement_domain::response::CommandResponse;
use escapement_domain::shard::ShardStep;
use escapement_domain::task::definition::Definition;
use escapement_domain::workflow::split::SplitState;

escapement_pins::pin!("log": Command, Event, CommandResponse, RecordHeader, Definition, ShardStep, SplitState,
    SyncRequest, SyncResponse, Order, AgentEnd, Borrowed);
