//! The pure core of Escapement: its rules, without I/O.
//!
//! A command and the current state produce events; events and a state produce the next state. Nothing here
//! reads a clock, a random number, time zone data while applying, the environment, or an unordered map, so
//! every replica that applies the same commands reaches the same state, bit for bit.
//!
//! Does not contain: tokio, actix, sled, openraft, HTTP or any other I/O. Identifiers, time and the codec are in
//! `escapement-base`, and schedules and expressions have crates of their own.
//!
//! A feature has its messages and values at the top of its module. Its `rules` have its part of the replicated state, and
//! the code that decides commands and applies records.
//!
//! | module | purpose |
//! | --- | --- |
//! | `encoding` | what each format version added, and how the later variants of enums are stored |
//! | `messages` | commands, responses, events and records. A record is an event with its place in its tenant's hash chain |
//! | `state` | [`ClusterState`](state::ClusterState): applying commands and records, deduplication, snapshots, and the memory accounts |
//! | `old_rules` | the rules of old formats, as methods whose names start with `old_` |
//! | `tasks` | a task's `definition`, the `scheduling_rules` that decisions read, its `state`, and its `plan`, which only the proposer computes |
//! | `starts` | whether an execution opens, for every way to start it; events, hooks, backfills, and which run counts |
//! | `executions` | one execution and its attempts; bulk operations and test results |
//! | `placement` | which execution runs next and where: fair shares, pools, limits, rates, circuit breakers and leases |
//! | `workflows` | the steps of a workflow, its plan, and its open runs |
//! | `dependencies` | chains, and joins, waits and reruns by date |
//! | `hosts` | agents and join tokens, the choice of hosts, the agents' protocol, and loans |
//! | `timers` | single future executions, by key |
//! | `monitoring` | the ledger, deadlines, monitors, alerts, incidents and notifications |
//! | `tenants` | secrets, API keys, quotas, legal holds, moves between shards, and deletion |

pub mod dependencies;
pub mod encoding;
pub mod executions;
pub mod hosts;
pub mod messages;
pub mod monitoring;
mod old_rules;
pub mod placement;
pub mod starts;
pub mod state;
pub mod tasks;
pub mod tenants;
pub mod timers;
pub mod workflows;
