//! `timer`: sets, cancels and lists the timers of a task.

use clap::{Args, Subcommand};
use escapement_base::timestamp::{Span, Timestamp};
use escapement_client::client::{Client, Request};
use escapement_client::failure::Failure;
use escapement_client::screen::{Screen, note, or_dash, short_time};
use escapement_client::table::{Narrow, Table, visible};
use escapement_client::zone::Zone;
use escapement_formats::duration;
use escapement_responses::received::Task;
use escapement_responses::timers::Timer;
use escapement_service::tasks::timers::input::{TimerSetting, check_key};

use crate::context::completion::task_names;
use crate::context::listing::ListOptions;
use crate::context::parameters::{by_name, parse_assignment, typed_values};
use crate::context::task_ref::{ResolvedTask, TaskRef};
use crate::context::time_input::parse_upcoming;

const SET_EXAMPLES: &str = "Examples:
  escapement timer set remind order-17 --in 30m --param order=17
  escapement timer set reindex document-4 --in 10s --max-delay 2m

The task needs a trigger of type `timer`, which `task create --timer` gives it.";

const CANCEL_EXAMPLES: &str = "Examples:
  escapement timer cancel remind order-17

The exit status is 0 only if the timer was pending. It then never runs.";

/// Commands on timers.
#[derive(Debug, Subcommand)]
pub(crate) enum TimerCommand {
    /// Set a timer, or replace the pending one with the same key
    #[command(after_long_help = SET_EXAMPLES)]
    Set(SetOptions),
    /// Cancel a pending timer
    #[command(after_long_help = CANCEL_EXAMPLES)]
    Cancel(TimerRef),
    /// List a task's pending timers in the order in which they fire
    List {
        /// The task's name, its id, or a unique part of the id
        #[arg(value_name = "TASK", add = task_names())]
        task: TaskRef,
        #[command(flatten)]
        options: ListOptions,
    },
}

#[derive(Debug, Args)]
pub(crate) struct TimerRef {
    /// The task's name, its id, or a unique part of the id
    #[arg(value_name = "TASK", add = task_names())]
    task: TaskRef,
    /// The timer's key, such as order-17
    #[arg(value_name = "KEY", value_parser = |key: &str| check_key(key).map(|()| key.to_owned()))]
    key: String,
}

#[derive(Debug, Args)]
pub(crate) struct SetOptions {
    #[command(flatten)]
    timer: TimerRef,
    /// Fire after this delay, such as 30m
    #[arg(long = "in", value_name = "DURATION", value_parser = duration::parse, required_unless_present = "at")]
    delay: Option<Span>,
    /// Fire at this time, such as 23:00, 2027-01-01 or 'mon 8:00'
    #[arg(long, value_name = "TIME", value_parser = parse_upcoming, conflicts_with = "delay")]
    at: Option<Timestamp>,
    /// Fire at most this long after the key was first set, however often its timer is replaced
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    max_delay: Option<Span>,
    /// A value for a parameter, converted to the type of its schema; JSON for a list or an object
    #[arg(long = "param", value_name = "NAME=VALUE", value_parser = parse_assignment)]
    parameters: Vec<(String, String)>,
}

impl TimerCommand {
    pub(crate) async fn run(self, client: &Client, screen: &mut Screen<'_>) -> Result<(), Failure> {
        match self {
            Self::Set(options) => options.run(client, screen).await,
            Self::Cancel(TimerRef { task, key }) => {
                let path = ResolvedTask(task.find(client).await?).path(&["timers", &key]);
                client.execute(&Request::delete(path).with_fresh_key()?).await?;
                note(&format!("cancelled timer {}", visible(&key)));
                Ok(())
            }
            Self::List { task, options } => {
                let path = ResolvedTask(task.find(client).await?).path(&["timers"]);
                screen.list(&client.execute(&options.page(Request::get(path))).await?, table)
            }
        }
    }
}

impl SetOptions {
    async fn run(self, client: &Client, screen: &mut Screen<'_>) -> Result<(), Failure> {
        let given = by_name(&self.parameters)?;
        let task = ResolvedTask(self.timer.task.find(client).await?);
        let mut setting =
            TimerSetting { r#in: self.delay, at: self.at, max_delay: self.max_delay, parameters: None };
        if !given.is_empty() {
            let declared = client.fetch::<Task>(&Request::get(task.path(&[]))).await?.definition.parameters;
            setting.parameters = Some(typed_values(&declared, &given).to_string().into());
        }
        let request =
            Request::put(task.path(&["timers", &self.timer.key])).with_fresh_key()?.json(&setting)?;
        screen.response(&client.execute(&request).await?, |timer: &Timer, zone| {
            format!("timer {} fires at {} ({})\n", timer.key, short_time(&timer.at, zone), zone.name())
        })
    }
}

fn table(timers: &[Timer], zone: Zone) -> String {
    if timers.is_empty() {
        return "no pending timers\n".into();
    }
    let at = format!("AT ({})", zone.name());
    let mut table = Table::new(["KEY", &at, "BY", "PARAMETERS"])
        .narrowing(&[Narrow::Below("PARAMETERS"), Narrow::Hide("BY")]);
    for timer in timers {
        table.row([
            timer.key.clone(),
            short_time(&timer.at, zone),
            timer.set_by.clone(),
            or_dash(&timer.parameters),
        ]);
    }
    table.to_string()
}
