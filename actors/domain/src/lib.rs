//! The pure core of Escapement: its rules, without I/O.
//!
//! A command and the current state produce events; events and a state produce the next state. Nothing here
//! reads a clock, a random number, time zone data while applying, the environment, or an unordered map, so
//! every replica that applies the same commands reaches the same state, bit for bit.
//!
//! Does not contain: tokio, actix, sled, openraft, HTTP or any other I/O.
//!
//! | module | purpose |
//! | --- | --- |
//! | `command`, `event`, `response`, `record` | the vocabulary. A record is an event with its sequence number in its tenant's log and its link in the hash chain |
//! | `task/` | one task: `definition` (what the client wrote), `rules` (the small part that decisions read), `state`, `plan` (what is due; computed by the proposer, with time zone data), `decide` (the outcome; no time zone data), `coming` and `forecast` (future fires of one task and of many), `listening` (event filters), `inputs` |
//! | `execution/` | one execution and its attempts: `state`, `decide`, `failure` (classes), `retry` (back-off), `waits` (its deadlines in the timer wheel), `usage` |
//! | `schedule/` | cron expressions, intervals, time zones and calendars: the next time strictly after a given one, and whether a calendar allows it. The binary supplies the time zone data |
//! | `incident/`, `monitor/`, `deadline` | state machines: the incidents and outboxes of a notification, a job that pings, and the time by which an occurrence must succeed |
//! | `ledger/` | the verdict of each due occurrence, folded from the records |
//! | `workflow/` | the steps of a workflow, its `plan` and its `matrix`. Open runs are in `replica/chains/workflows` |
//! | `agent/` | agents and join tokens, the choice of `hosts`, the `protocol` between an agent and a node, and loans (`loan`, and `borrowed` for the host's side) |
//! | `timer/`, `chunked_list` | timers, and the sorted list that holds them. Their rules are in `replica/timers` |
//! | `shard/` | the steps and events of moving a tenant between clusters |
//! | `counting` | which run counts, and when work may run again |
//! | `replica/` | the state of all tasks |
//! | `codec` | the binary encoding and its format versions |
//! | `wheel` | the hierarchical timer wheel |
//! | `limits` | every maximum, with compile-time assertions on their relations |
//! | `json` | JSON Pointer lookup and comparison, without floats |
//! | `expression/` | conditions in a subset of CEL: their parser, and their evaluation without floats |
//! | `sparse_box` | `SparseBox`, which stores rarely used fields in the size of a pointer. There can be millions of tasks, and `tests/memory.rs` checks the size of each |
//! | `footprint/` | the memory that each stored type counts for, and the maps that add it up by tenant |
//! | `spelling` | suggestions for misspelled names |

pub mod activity;
pub mod agent;
pub mod alert;
pub mod approval;
pub mod braces;
pub mod bulk_operation;
pub mod by_date;
pub mod capability;
pub mod change;
mod chunked_list;
pub mod codec;
pub mod collecting;
pub mod command;
pub mod configuration;
pub mod counting;
mod day;
pub mod deadline;
pub mod event;
pub mod execution;
pub mod expression;
mod footprint;
pub mod grant;
pub mod hook;
pub mod identifier;
pub mod incident;
pub mod json;
pub mod lease;
pub mod ledger;
pub mod legal_hold;
pub mod limits;
pub mod memory;
pub mod monitor;
pub mod notification;
pub mod planted;
pub mod quota;
pub mod rate;
pub mod record;
pub mod replica;
pub mod response;
pub mod run_values;
pub mod schedule;
pub mod security;
pub mod session;
pub mod shard;
pub mod sparse_box;
pub mod spelling;
pub mod start;
pub mod task;
pub mod template;
pub mod tenant;
pub mod test_exemption;
pub mod test_history;
pub mod timer;
pub mod timestamp;
pub mod wheel;
pub mod words;
pub mod workflow;
