//! The hosts of the profile `agents`, and the tasks that run on them.

use std::sync::Arc;

use escapement_base::codec::Since;
use escapement_base::identifier::NodeId;
use escapement_base::timestamp::Span;
use escapement_domain::hosts::{BatchSize, HostSelector, Hosts, IfOffline, Labels, RunOn};
use escapement_domain::tasks::action::{Action, ProcessAction};
use escapement_domain::tasks::definition::{Definition, Delivery, Overlap, Retry};
use escapement_domain::workflows::{HostOrder, Step, StepWork, When, Workspace};
use escapement_schedule::trigger::Trigger;

use crate::definitions::{Behaviour, call, retry};
use crate::rng::SimRng;

/// The number of hosts. All but the last have the label `role=web`.
pub(crate) const HOSTS: u64 = 5;
/// The identity of the first host at the witness, which no node has.
const FIRST_HOST: u64 = 1_000_000;
/// The shortest `lost_after`, and the longest, in ms.
const LOST_AFTER_MS: (u64, u64) = (5_000, 20_000);

/// The name of a host.
pub(crate) fn host_name(number: u64) -> Arc<str> {
    format!("host-{number}").into()
}

/// The identity of a host at the witness.
pub(crate) fn witness_id(number: u64) -> NodeId {
    NodeId(FIRST_HOST + number)
}

/// The name of the host with this identity at the witness, if it is a host.
pub(crate) fn witnessed_host(id: NodeId) -> Option<Arc<str>> {
    id.0.checked_sub(FIRST_HOST).filter(|number| *number < HOSTS).map(host_name)
}

/// The labels of a host.
pub(crate) fn labels_of(number: u64) -> Labels {
    Labels::from([("role".into(), if number + 1 < HOSTS { "web" } else { "db" }.into())])
}

fn web() -> HostSelector {
    HostSelector { labels: labels_of(0), ..HostSelector::default() }
}

/// Selects hosts by name.
pub(crate) fn named(numbers: impl IntoIterator<Item = u64>) -> HostSelector {
    HostSelector { names: numbers.into_iter().map(host_name).collect(), ..HostSelector::default() }
}

/// A task that runs on hosts at an interval, without overlap or retries.
pub(crate) fn task(every_ms: u64, takes_ms: u64, fails_per_mille: u64, hosts: Hosts) -> Definition {
    let trigger = Trigger::Interval { every: Span(every_ms), anchor: None };
    Definition {
        hosts: Some(hosts.into()),
        lost_after: Some(Span(LOST_AFTER_MS.0)),
        retry: Retry::NONE,
        overlap: Overlap::Skip,
        delivery: Delivery::AtLeastOnce,
        ..Definition::new("hosted", trigger, call(Behaviour { takes_ms, fails_per_mille }))
    }
}

/// The tasks that short simulations rely on: long jobs that outlast a partition, bound and unbound, a rollout
/// that often reaches its failure limit, a frequent job on each host, a rollout that stalls, a job that always outlasts its timeout,
/// a job that fails on a silent host, a job that skips an offline host, a run whose only host is unknown, a reboot, and, as the last two, a rollout by host and steps in a workspace.
pub(crate) fn fixed() -> Vec<Definition> {
    let each = Hosts { run: RunOn::Each, wait: Some(Span::seconds(10)), ..Hosts::default() };
    let rollout = Hosts {
        batch: vec![BatchSize::Hosts(1), BatchSize::Percent(40)],
        stop_after_failures: Some(1),
        if_offline: IfOffline::Skip,
        ..each.clone()
    };
    vec![
        Definition {
            overlap: Overlap::Allow,
            ..task(8_000, 24_000, 0, Hosts { selector: web(), ..Hosts::default() })
        },
        task(5_000, 15_000, 0, each.clone()),
        task(4_000, 400, 300, rollout),
        task(3_000, 300, 0, each.clone()),
        task(
            7_000,
            2_000,
            0,
            Hosts { batch: vec![BatchSize::Hosts(2)], wait: Some(Span::seconds(30)), ..each.clone() },
        ),
        // Its attempts are bound, so no lost lease ends one that is stuck.
        Definition { timeout: Span::seconds(1), ..task(9_000, 5_000, 0, each.clone()) },
        Definition {
            timeout: Span::seconds(3),
            ..task(3_000, 2_500, 0, Hosts { if_offline: IfOffline::Fail, ..each.clone() })
        },
        task(2_000, 50, 0, Hosts { selector: named([0]), if_offline: IfOffline::Skip, ..Hosts::default() }),
        task(15_000, 50, 0, Hosts { selector: named([HOSTS]), if_offline: IfOffline::Skip, ..each }),
        rebooting(),
        by_host(),
        in_workspace(),
    ]
}

fn by_host() -> Definition {
    let step = |name: &str, need: Option<&str>, action| Step {
        needs: Vec::from_iter(need.map(Into::into)),
        ..Step::new(name, StepWork::Action(action))
    };
    let balancer = || call(Behaviour { takes_ms: 50, fails_per_mille: 30 });
    let stdin = Behaviour { takes_ms: 300, fails_per_mille: 200 }.text();
    let steps = vec![
        step("drain", None, balancer()),
        step(
            "upgrade",
            Some("drain"),
            Action::Process(ProcessAction { stdin, ..ProcessAction::new("/bin/make") }),
        ),
        Step { is_finally: true, when: When::Always, ..step("enable", None, balancer()) },
    ];

    let hosts = Hosts {
        run: RunOn::Each,
        batch: vec![BatchSize::Hosts(1), BatchSize::Percent(40)],
        stop_after_failures: Some(1),
        wait: Some(Span::seconds(3)),
        ..Hosts::default()
    };
    let mut definition =
        Definition { action: Action::Workflow { steps, since: Since }, ..task(12_000, 0, 0, hosts) };
    definition.host_order = Some(HostOrder::ByHost);
    definition
}

/// It waits for the reboots among the faults, so most of its attempts time out.
fn rebooting() -> Definition {
    let stdin = Behaviour { takes_ms: 300, fails_per_mille: 100 }.text();
    let mut action = Action::Process(ProcessAction { stdin, ..ProcessAction::new("/sbin/reboot") });
    action.change_setup(|setup| setup.reboots = true);
    Definition {
        action,
        timeout: Span::seconds(20),
        retry: Retry { max_attempts: 2, ..Retry::NONE },
        overlap: Overlap::Allow,
        ..task(10_000, 0, 0, Hosts::default())
    }
}

fn in_workspace() -> Definition {
    let step = |name: &str, needs: &[&str], is_shared, fails_per_mille| {
        let workspace =
            Workspace { git: Some("https://git.example/shop.git".into()), is_shared, ..Workspace::default() };

        let stdin = Behaviour { takes_ms: 600, fails_per_mille }.text();
        let mut action = Action::Process(ProcessAction { stdin, ..ProcessAction::new("/bin/make") });
        action.change_setup(|setup| setup.workspace = Some(workspace));
        Step {
            needs: needs.iter().map(ToString::to_string).collect(),
            ..Step::new(name, StepWork::Action(action))
        }
    };
    let steps = vec![
        step("build", &[], true, 400),
        step("lint", &[], false, 0),
        step("publish", &["build"], true, 300),
        Step { is_finally: true, when: When::Always, ..step("clean-up", &[], true, 0) },
    ];
    Definition {
        action: Action::Workflow { steps, since: Since },
        overlap: Overlap::Allow,
        ..task(5_000, 0, 0, Hosts { selector: web(), ..Hosts::default() })
    }
}

/// Generates a task that runs on hosts.
pub(crate) fn draw(rng: &mut SimRng) -> Definition {
    let selector = match rng.below(5) {
        0 => HostSelector::default(),
        1 | 2 => web(),
        3 => named([rng.below(HOSTS)]),
        // The last name has no agent.
        _ => named([rng.below(HOSTS), rng.below(HOSTS), HOSTS]),
    };
    let mut hosts = Hosts {
        selector,
        if_offline: rng.pick(&[IfOffline::Wait, IfOffline::Skip, IfOffline::Fail]),
        wait: Some(Span(rng.between(2_000, 10_000))),
        ..Hosts::default()
    };
    if rng.per_mille(600) {
        let sizes =
            [BatchSize::Hosts(1), BatchSize::Hosts(2), BatchSize::Percent(25), BatchSize::Percent(50)];
        hosts.run = RunOn::Each;
        hosts.batch = (0..rng.below(3)).map(|_| rng.pick(&sizes)).collect();
        hosts.stop_after_failures = rng.pick(&[None, Some(1), Some(2)]);
    }
    let takes_ms = if rng.per_mille(250) { rng.between(2_000, 6_000) } else { rng.between(5, 1_200) };
    let task = task(rng.between(6_000, 20_000), takes_ms, rng.pick(&[0, 100, 400]), hosts);
    Definition {
        lost_after: Some(Span(rng.between(LOST_AFTER_MS.0, LOST_AFTER_MS.1))),
        timeout: if rng.per_mille(150) { Span::seconds(1) } else { task.timeout },
        retry: if rng.per_mille(300) { retry(rng) } else { Retry::NONE },
        overlap: rng.pick(&[Overlap::Skip, Overlap::QueueOne, Overlap::CancelRunning, Overlap::Allow]),
        delivery: if rng.per_mille(250) { Delivery::AtMostOnce } else { Delivery::AtLeastOnce },
        ..task
    }
}
