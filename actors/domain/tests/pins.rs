//! The bytes of the public types that are stored, or sent to agents.

use escapement_base::codec;
use escapement_domain::hosts::AgentEnd;
use escapement_domain::hosts::borrowed::Borrowed;
use escapement_domain::hosts::protocol::{Order, SyncRequest, SyncResponse};
use escapement_domain::messages::command::Command;
use escapement_domain::messages::event::Event;
use escapement_domain::messages::record::RecordHeader;
use escapement_domain::messages::response::CommandResponse;
use escapement_domain::tasks::definition::Definition;
use escapement_domain::tenants::shard::ShardStep;
use escapement_domain::workflows::split::SplitState;

escapement_pins::pin!("log": Command, Event, CommandResponse, RecordHeader, Definition, ShardStep, SplitState,
    SyncRequest, SyncResponse, Order, AgentEnd, Borrowed);
