//! One address for all shards: the link between them, and the forwarding of requests to their tenant's shard.

mod addressee;
pub(crate) mod link;
pub(crate) mod proxy;
pub(crate) mod routing;
