//! Microbenchmarks of the pure core: timer wheel, decider, schedule, hash chain and codec.
//!
//! Run with `cargo bench --bench domain`. `benches/development.md` lists the groups. Does not contain:
//! disk and network benchmarks, which `escapement bench` runs on real nodes.

#![allow(missing_docs, reason = "criterion's macros write functions without documentation")]

mod chain;
mod decider;
mod ledger;
mod schedule;
mod wheel;
mod world;

criterion::criterion_group!(
    benches,
    wheel::bench,
    decider::bench,
    schedule::bench,
    chain::bench,
    ledger::bench
);
criterion::criterion_main!(benches);
