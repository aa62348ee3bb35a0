//! Imports systemd timers and the services that they start.
//!
//! Each trigger of a timer becomes a task that runs the service's commands as a shell script. The converters
//! take the settings that they understand out of a unit, and the rest is reported.

mod commands;
mod conditions;
mod environment;
mod service;
mod settings;
mod shell_word;
mod specifiers;
mod syntax;
#[cfg(test)]
mod tests;
mod timer;
mod unit_files;

use std::collections::BTreeSet;
use std::io;
use std::path::Path;

use escapement_base::collecting::SharedSort as _;
use escapement_base::limits::DESCRIPTION_BYTES_MAX;
use serde_json::json;

use self::settings::{Refusal, Settings};
use self::specifiers::{Manager, Specifiers, UnitName};
use self::unit_files::UnitFiles;
use super::{Conversion, ConvertedTask, Location, put};

/// A unit file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unit {
    /// Its file name, such as `backup.timer`.
    pub name: String,
    /// The file's contents.
    pub text: String,
}

/// Converts the timers among `units` to tasks. Reads no files, and so no drop-ins.
#[must_use]
pub fn convert_units(units: &[Unit], zone: &str) -> Conversion {
    let mut conversion = Conversion::default();
    Importer { files: UnitFiles::given(units), zone }.convert(&mut conversion);
    conversion
}

/// Converts the timers of a directory, or one timer file, with their services and drop-ins. `zone` applies to
/// calendar events that name no time zone.
///
/// # Errors
/// `path` cannot be read, or is neither a directory nor a timer. Problems with other files become notes.
pub fn convert_systemd(path: &Path, zone: &str) -> io::Result<Conversion> {
    let mut conversion = Conversion::default();
    Importer { files: UnitFiles::open(path, &mut conversion)?, zone }.convert(&mut conversion);
    Ok(conversion)
}

struct Importer<'a> {
    files: UnitFiles<'a>,
    zone: &'a str,
}

impl Importer<'_> {
    fn convert(&self, conversion: &mut Conversion) {
        for name in &self.files.timers {
            if let Some((at, target)) = self.files.alias_target(name) {
                conversion
                    .advise(&at, format!("it is an alias of {target}, which is imported under that name"));
                continue;
            }
            let result = if UnitName::of(name).is_template() {
                self.template(name, conversion)
            } else {
                self.timer(name, conversion)
            };
            if let Err(Refusal { at, reason }) = result {
                conversion.not_converted(&at, format!("{name} is not imported: {reason}"));
            }
        }
        let without_user = conversion.tasks.iter().filter(|task| task.definition["action"]["user"].is_null());
        if let Some(at) = without_user.map(|task| Location::file(&task.at.file)).next() {
            let before = if self.files.manager == Manager::User { "their owner" } else { "root" };
            let text = format!(
                "services without `User=`, like this timer's, ran as {before}; their tasks run as the node's \
                 default user unless you set `user`"
            );
            conversion.advise(&at, text);
        }
        // Instances and timers that share a file would repeat its notes.
        let mut seen = BTreeSet::new();
        conversion.notes.retain(|note| seen.insert((note.at.clone(), note.text.clone())));
    }

    fn instances<'a>(&'a self, template: &'a str) -> impl Iterator<Item = &'a String> {
        self.files
            .timers
            .iter()
            .filter(move |name| UnitName::of(name).template().as_deref() == Some(template))
    }

    /// A template is imported through its instances, or else through its default instance.
    fn template(&self, name: &str, conversion: &mut Conversion) -> Result<(), Refusal> {
        if self.instances(name).next().is_some() {
            return Ok(());
        }
        let mut template = self.files.load(name, name, &self.files.origin(name), conversion)?;
        let unit = UnitName::of(name);
        let Some(default) = template.take_last("Install", "DefaultInstance") else {
            let link = unit.with_instance("NAME");
            let reason =
                format!("it is a template without instances; add a link timers.target.wants/{link} for each");
            return Err(Refusal { at: template.at, reason });
        };
        let instance = unit.with_instance(&default.value);
        if !is_unit_name(&instance) {
            return Err(default.refusal("it is not an instance name"));
        }
        self.timer(&instance, conversion)
    }

    fn timer(&self, name: &str, conversion: &mut Conversion) -> Result<(), Refusal> {
        let manager = self.files.manager;
        let of_timer = Specifiers { unit: UnitName::of(name), manager };
        let mut timer = self.files.load(name, name, &self.files.origin(name), conversion)?;
        let first_note = conversion.notes.len();
        let schedules = timer::schedules(&mut timer, of_timer, self.zone, conversion);
        if schedules.is_empty() {
            return Err(Refusal { at: timer.at, reason: "it has no trigger that can be converted".into() });
        }
        let (service_name, named_at) = service_name(&mut timer, of_timer)?;
        let of_service = Specifiers { unit: UnitName::of(&service_name), manager };
        let mut service = self.files.load(&service_name, name, &named_at, conversion)?;
        let mut guards = conditions::guards(&mut timer, of_timer, conversion);
        for guard in conditions::guards(&mut service, of_service, conversion) {
            if !guards.contains(&guard) {
                guards.push(guard);
            }
        }
        let converted = service::convert(&mut service, of_service, guards, conversion)?;
        let description = description([(&mut timer, of_timer), (&mut service, of_service)], conversion);
        let is_disabled = self.files.is_disabled(name);
        if is_disabled {
            conversion.advise(&timer.at, format!("{name} is not enabled, so its task is paused"));
        }
        let count = schedules.len();
        for (number, schedule) in (1..).zip(schedules) {
            if number == 2 {
                let text = format!(
                    "the triggers of {name} become {count} tasks; unlike the service, they can run at the same \
                     time, and each runs when several are due together"
                );
                conversion.not_converted(&schedule.at, text);
            }
            let numbered =
                |stem: &str| if number == 1 { stem.to_owned() } else { format!("{stem}-{number}") };
            let mut definition = schedule.fields;
            definition["name"] = json!(numbered(of_timer.unit.stem));
            definition["action"] = converted.action.clone();
            definition["timeout"] = json!(converted.timeout.to_string());
            put(&mut definition, "description", json!(description));
            put(&mut definition, "state", json!(is_disabled.then_some("paused")));
            let former_name =
                (number == 1 || schedule.was_supported).then(|| numbered(&self.former_stem(of_timer.unit)));
            conversion.add(ConvertedTask { at: schedule.at, definition, former_name });
        }
        let timer_file = timer.at.file.clone();
        timer.take_dependencies_on(&service_name, conversion);
        timer.finish(conversion);
        service.finish(conversion);
        conversion.notes[first_note..]
            .shared_sort_by_key(|note| (note.at.file != timer_file, note.at.clone()));
        Ok(())
    }

    /// Release 0.1.0 imported a template as one task, which its first instance replaces.
    fn former_stem(&self, timer: UnitName<'_>) -> String {
        let Some(template) = timer.template().filter(|template| self.files.timers.contains(template)) else {
            return timer.stem.to_owned();
        };
        let is_first = self.instances(&template).next().is_none_or(|first| first == timer.full);
        let stem = if is_first { UnitName::of(&template).stem } else { timer.stem };
        stem.to_owned()
    }
}

/// Returns the service that a timer starts, and the place that names it.
fn service_name(timer: &mut Settings, specifiers: Specifiers<'_>) -> Result<(String, Location), Refusal> {
    let Some(setting) = timer.take_last("Timer", "Unit") else {
        return Ok((format!("{}.service", specifiers.unit.stem), timer.at.clone()));
    };
    let name = specifiers.literal(&setting.value).map_err(|reason| setting.refusal(reason))?;
    let unit = UnitName::of(&name);
    if unit.kind != "service" || !is_unit_name(&name) {
        return Err(setting.refusal("only a service can become a task"));
    }
    // systemd completes a template with the timer's instance, or else with its name.
    let instance = specifiers.unit.instance.unwrap_or(specifiers.unit.prefix);
    Ok((if unit.is_template() { unit.with_instance(instance) } else { name }, setting.at))
}

fn is_unit_name(name: &str) -> bool {
    name.bytes().all(|byte| byte.is_ascii_alphanumeric() || br":-_.\@".contains(&byte))
}

/// Joins the descriptions and documentation links of the units.
fn description(
    mut units: [(&mut Settings, Specifiers<'_>); 2],
    conversion: &mut Conversion,
) -> Option<String> {
    let mut lines: Vec<String> = Vec::new();
    let mut bytes = 0;
    for key in ["Description", "Documentation"] {
        for (unit, specifiers) in &mut units {
            let settings = unit.take_list("Unit", key);
            let overridden = if key == "Description" { settings.len().saturating_sub(1) } else { 0 };
            for setting in &settings[overridden..] {
                let line = specifiers.literal(&setting.value).unwrap_or_else(|_| setting.value.clone());
                let line = line.replace(char::is_control, " ");
                if bytes + line.len() > DESCRIPTION_BYTES_MAX {
                    setting.not_converted("the description would be too long", conversion);
                } else if !lines.contains(&line) {
                    bytes += line.len() + 1;
                    lines.push(line);
                }
            }
        }
    }
    (!lines.is_empty()).then(|| lines.join("\n"))
}
