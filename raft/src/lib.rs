//! A replicated log of opaque commands for any [`Replicated`] application.
//!
//! Every node of a [`Group`] applies the same commands in the same order. A command is acknowledged when a
//! majority has it on disk and the node that proposed it has applied it. Consensus comes from openraft and
//! the on-disk log from raft-log; this crate is a thin adapter around both and the only one that names them.
//!
//! ```text
//!   propose ─► proposer ─► openraft ─► log (raft-log)          one entry, many commands
//!                             │  ▲
//!                  network ◄──┘  └── inbound                   over a Transport: TCP, or memory
//!                             │
//!                          machine ─► Replicated::apply        responses go back to the proposer
//!                             └─────► snapshots
//! ```
//!
//! | module | contents |
//! | --- | --- |
//! | `group`, `start` | [`Group`]: the handle and its startup |
//! | `integrity` | detecting damaged or lost data, and recovering from peers |
//! | `proposer`, `barrier` | group commit, linearizable reads |
//! | `change`, `formation`, `identity` | membership changes, cluster formation, disk identity |
//! | `founding`, `recovery` | creating a single-node group from external state, or from the last surviving disk |
//! | `machine`, `replicated`, `snapshot` | the application interface |
//! | `disk`, `log`, `memory`, `cipher` | storage of entries and votes: on disk, optionally encrypted, or in memory with fault injection |
//! | `network`, `inbound`, `wire`, `transport` | peer communication |
//! | `supervisor`, `server_watch`, `failure` | watching the core, fatal errors |
//! | `consensus`, `options`, `limits`, `codec`, `runtime` | configuration, limits, serialization, time and randomness |
//! | `layouts` | tests of the released bytes of every serialized openraft type |
//!
//! # Starting a node
//!
//! 1. [`DataDirectory::open`]: locks the directory and reads the disk's identity.
//! 2. [`TcpTransport::listen`] with [`DataDirectory::local`].
//! 3. [`Group::start`]: restores the state and starts Raft. [`Transport::register`] the application's own
//!    service.
//! 4. [`form`]: waits until the node belongs to a cluster, and forms it if the node is responsible for that.
//! 5. Await [`Group::failed`] concurrently with everything else, and exit the process when it resolves.
//!
//! # Guarantees
//!
//! * An acknowledged command is on the disks of a majority. A vote is synced before the response is sent. A
//!   failed sync is fatal: never retried, never acknowledged.
//! * A node ID is bound to its disk. The ID of a lost disk is rejected everywhere.
//! * Entries are purged only when a published snapshot covers them, and a snapshot is published only when
//!   everything derived from its entries is synced.
//! * Damage is never mistaken for a torn write. A node that may have lost acknowledged data does not vote
//!   until it has recovered it from its peers.
//!
//! An `async fn` is compiled in the crate that awaits it, and a generic one in the crate that instantiates
//! it. Public functions therefore return boxed futures, or are thin wrappers around non-generic code, so that
//! openraft's core is compiled here only.
//!
//! Does not contain: tasks, HTTP, sled, wall clocks, or any knowledge of what a command means.

mod barrier;
mod change;
mod cipher;
mod codec;
#[cfg(test)]
mod conformance;
mod consensus;
mod disk;
mod failure;
mod formation;
mod founding;
#[cfg(any(test, feature = "fuzzing"))]
pub mod fuzzing;
mod group;
mod identity;
mod inbound;
mod integrity;
#[cfg(test)]
mod layouts;
pub mod limits;
mod log;
mod machine;
mod member;
mod memory;
mod network;
mod options;
mod proposer;
mod recovery;
mod replicated;
mod rewriting;
pub mod runtime;
mod server_watch;
mod snapshot;
mod start;
mod status;
mod supervisor;
mod transport;
mod trimming;
mod wire;

pub use change::ChangeError;
pub use cipher::Cipher;
pub use disk::Disk;
pub use failure::Failure;
pub use formation::{Formation, FormationError, form};
pub use founding::Foundation;
pub use group::{Group, InitializeError, ReadError, StartError};
pub use identity::{DataDirectory, IdentityError};
pub use integrity::{Damage, Recovery, Repaired, RescuedLog, StoragePart};
pub use member::{Address, GroupId, Hello, Member, NodeId};
#[cfg(feature = "planted")]
pub use memory::DiskBug;
pub use memory::{DiskDamage, MemoryDisk};
pub use options::{Options, OptionsError};
pub use proposer::{Committed, ProposeError};
pub use recovery::{RecoveryError, SurvivingDisk};
pub use replicated::{ApplyError, CommittedEntry, Frozen, Replicated, RestoreError};
pub use status::{Leadership, MemberStatus, Role, Status};
pub use transport::{
    ConnectionSecurity, Duplex, GroupService, Lane, Local, MemoryNetwork, MemoryTransport, Message,
    MessageFate, NetworkFaults, Peer, PeerService, TcpTransport, Transport, TransportError,
};
