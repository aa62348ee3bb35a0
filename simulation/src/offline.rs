//! The hosts of the profile `offline`, and the tasks that are lent to them.

use escapement_base::timestamp::Span;
use escapement_domain::hosts::{Hosts, IfOffline};
use escapement_domain::tasks::definition::{Definition, Misfire, MisfirePolicy, Overlap};
use escapement_schedule::trigger::Trigger;

use crate::hosts::{host_name, named, task};
use crate::rng::SimRng;

/// The number of hosts.
pub(crate) const HOSTS: u64 = 3;
/// The number of tasks. The first and the last share a host.
pub(crate) const TASKS: usize = 4;
/// The host that gets a burst of jobs, and their number.
const BUSY_HOST: u64 = 1;
pub(crate) const BURST_JOBS: usize = 400;
/// The largest offset of a host's wall clock from the true time, in ms.
pub(crate) const CLOCK_OFFSET_MAX_MS: i64 = 200;

/// How far a host's wall clock is ahead, in ms.
pub(crate) fn clock_offset_ms(host: u64) -> i64 {
    [0, CLOCK_OFFSET_MAX_MS, -CLOCK_OFFSET_MAX_MS][(host % 3) as usize]
}

/// The slots of a host. Catching up fills a few. The busy host has more results than one request reports.
pub(crate) fn slots(host: &str) -> u32 {
    if *host == *host_name(BUSY_HOST) { 96 } else { 3 }
}

/// The task of the burst of jobs.
pub(crate) fn burst() -> Definition {
    let hosts = Hosts { selector: named([BUSY_HOST]), ..Hosts::default() };
    Definition { trigger: Trigger::Manual, overlap: Overlap::Allow, ..task(0, 5, 0, hosts) }
}

/// Generates a definition of the task with this index. Its host and overlap policy are the same in every one.
pub(crate) fn draw(rng: &mut SimRng, index: usize) -> Definition {
    let hosts = Hosts {
        selector: named([index as u64 % HOSTS]),
        if_offline: [IfOffline::Wait, IfOffline::Skip, IfOffline::Fail][index % 3],
        wait: Some(Span::seconds(5)),
        ..Hosts::default()
    };
    // Some attempts outlast their interval.
    let takes_ms = if rng.per_mille(400) { rng.between(2_000, 3_500) } else { rng.between(5, 1_200) };
    // Few intervals, so that the definitions of a task share instants.
    let every_ms = rng.pick(&[1_500, 2_000, 2_500]);
    let misfire = Misfire {
        policy: rng.pick(&[MisfirePolicy::Skip, MisfirePolicy::RunLatest, MisfirePolicy::RunAll]),
        grace: Span(rng.between(1_000, 3_000)),
        window: Span(rng.between(4_000, 10_000)),
    };
    Definition {
        offline: Some(Span(rng.between(10_000, 20_000))),
        overlap: if index < TASKS / 2 { Overlap::Skip } else { Overlap::Allow },
        jitter: Span(rng.pick(&[0, 0, 800])),
        misfire,
        ..task(every_ms, takes_ms, rng.pick(&[0, 100]), hosts)
    }
}
