//! References to the run in defaults, titles and the parameters of calls.

use escapement_base::codec::Since;
use escapement_schedule::trigger::{Dst, Syntax};
use escapement_schedule::{LocalClock, ZoneOffsets};

use super::*;
use crate::tasks::parameters::Parameter;
use crate::workflows::{Call, Step, StepWork};

/// 1970-01-31 at 20:00 in UTC, which is in February in Tokyo.
const EVENING: i64 = (30 * 24 + 20) * 3_600_000;

fn in_tokyo(definition: Definition) -> Definition {
    let trigger = Trigger::Cron {
        expression: "0 0 1 1 *".into(),
        timezone: "Asia/Tokyo".into(),
        dst: Dst::default(),
        syntax: Syntax::Crontab,
    };
    Definition { trigger, ..definition }
}

fn with_references(mut definition: Definition) -> Definition {
    let offsets = ZoneOffsets::of(LocalClock::of(&definition.trigger));
    definition.offsets = Some(offsets);
    definition
}

fn dated() -> Definition {
    let default = Some(r#""{{run.date}} {{run.other}}""#.to_owned());
    let day = Parameter { schema: "{}".into(), default, from: None };
    Definition {
        name: "load".into(),
        trigger: Trigger::Manual,
        title: Some("{{run.task_name}} {{run.number}} of {{run.month}}".into()),
        parameters: [("day".into(), day)].into(),
        ..definition()
    }
}

fn calling(values: &[(&str, &str)]) -> Definition {
    let values = values.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
    let steps = vec![Step::new("call", StepWork::Call(Call::new(TaskId(1), values), Since))];
    in_tokyo(Definition { action: Action::Workflow { steps, since: Since }, ..definition() })
}

/// Starts the last task, and returns the values and the title of the first.
fn started(tasks: &[Definition]) -> String {
    let mut world = World::with_worker(4);
    world.now = EVENING;
    let ids = Vec::from_iter(tasks.iter().zip(1..).map(|(task, id)| world.create(id, task, None)));
    world.client(Request::RunTask { task: ids[ids.len() - 1] }).expect("started");

    let run = world.open().into_iter().find(|open| open.task == ids[0]).expect("open");
    let title = run.binding.as_ref().and_then(|binding| binding.title.clone());
    format!("{} {}", run.parameters().expect("values"), title.expect("a title"))
}

#[test]
fn defaults_and_titles_have_the_date_of_the_zone_unless_the_task_is_older() {
    assert_eq!(
        started(&[with_references(in_tokyo(dated()))]),
        r#"{"day":"1970-02-01 {{run.other}}"} load 1 of 1970-02"#
    );
    assert_eq!(
        started(&[in_tokyo(dated())]),
        r#"{"day":"{{run.date}} {{run.other}}"} {{run.task_name}} {{run.number}} of {{run.month}}"#
    );
}

#[test]
fn a_called_task_has_the_date_of_its_caller_or_none() {
    let called = with_references(dated());
    let passing = with_references(calling(&[("day", r#""{{run.previous_date}}""#)]));
    assert_eq!(started(&[called.clone(), passing]), r#"{"day":"1970-01-31"} load 1 of 1970-02"#);
    assert_eq!(started(&[called, calling(&[])]), "{} load 1 of ", "the zone of the caller is unknown");
}
