//! Actors that drive the rules of `escapement-domain`.
//!
//! An actor receives a message, calls the domain, and executes the result. It holds no authoritative state
//! and can be dropped and rebuilt at any time. All external dependencies (the log, clocks, disks, executors)
//! are injected through [`ports`].
//!
//! Does not contain: Raft, HTTP, sled, files, or any domain rule.
//!
//! | module | runs on | purpose |
//! | --- | --- | --- |
//! | `local_replica` | every node | holds the applied state, and publishes the records of each entry to subscribers |
//! | `task` | the leader | one actor per task with commands in progress; rebuilt on demand and dropped when idle |
//! | `wheel` | the leader | proposes due fires, retries and breaker probes in batches. It rate-limits catch-up after an outage (`rate_limit`), and replans all tasks when time zone data changes (`replanning`) |
//! | `worker` | the leader | tracks the lease of each node's dispatcher, and one lease per attempt for external workers |
//! | `queue_watch` | every node | wakes external workers that are polling a queue |
//! | `disk_space` | every node | checks free disk space. A leader without enough rejects new work and fires nothing |
//! | `dispatcher`, `attempt` | every node | start the attempts granted to this incarnation of the node, and report their results |
//! | `agent` | every host | the loop that exchanges heartbeats for attempts, and starts lent occurrences, between the ports `Cluster`, `Supervisors` and `Ledger` |
//! | `pool` | every node and host | the threads for work that grows with a user's input. Tenants take turns there |
//! | `thread` | every node | a thread for tasks that must not delay the actors |
//! | `ports` | | the traits for all I/O: log, leader, clock, entropy, artifacts, executors |

pub mod agent;
pub mod attempt;
pub mod concurrency;
pub mod disk_space;
pub mod dispatcher;
pub mod host_samples;
pub mod intent;
pub mod local_replica;
pub mod pool;
pub mod ports;
pub mod queue_watch;
mod supervisor;
pub mod task;
pub mod thread;
pub mod wheel;
pub mod worker;
