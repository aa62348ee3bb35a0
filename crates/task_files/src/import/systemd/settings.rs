//! The settings of a unit and its drop-ins.
//!
//! Invariant: a setting is either taken by the code that converts it, or listed by [`Settings::finish`].

use std::fmt;

use escapement_formats::json::shown;

use super::syntax::{boolean, logical_lines};
use crate::import::{Conversion, Location, SourceFile};

/// Units that are only reached while a machine boots, so that waiting for them changes nothing afterwards.
const BOOT_TARGETS: [&str; 12] = [
    "basic",
    "default",
    "local-fs",
    "multi-user",
    "network",
    "network-online",
    "nss-lookup",
    "shutdown",
    "sysinit",
    "time-set",
    "time-sync",
    "timers",
];
/// Boolean settings that are off by default.
const OFF_BY_DEFAULT: [&str; 8] = [
    "DynamicUser",
    "FixedRandomDelay",
    "OnClockChange",
    "OnTimezoneChange",
    "PrivateTmp",
    "RemainAfterExit",
    "Restart",
    "WakeSystem",
];
/// Prefixes of the settings that confine a service.
const SANDBOX_PREFIXES: [&str; 14] = [
    "Capability",
    "Device",
    "IPAddress",
    "Inaccessible",
    "LockPersonality",
    "MemoryDeny",
    "NoNewPrivileges",
    "Private",
    "Proc",
    "Protect",
    "ReadOnly",
    "ReadWrite",
    "Restrict",
    "SystemCall",
];

/// One assignment.
pub(super) struct Setting {
    section: String,
    pub(super) key: String,
    pub(super) value: String,
    pub(super) at: Location,
}

impl fmt::Display for Setting {
    /// Leaves out values that may be secret.
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let key = shown(&self.key);
        let is_private = ["exec", "environment", "setcredential", "standardinput"]
            .iter()
            .any(|prefix| self.key.to_ascii_lowercase().starts_with(prefix));
        if is_private {
            write!(formatter, "`{key}=`")
        } else {
            write!(formatter, "`{key}={}`", shown(&self.value))
        }
    }
}

/// Why a timer cannot be imported at all.
pub(super) struct Refusal {
    pub(super) at: Location,
    pub(super) reason: String,
}

impl Setting {
    pub(super) fn refusal(&self, reason: impl fmt::Display) -> Refusal {
        Refusal { at: self.at.clone(), reason: format!("{self}: {reason}") }
    }

    pub(super) fn not_converted(&self, reason: impl fmt::Display, conversion: &mut Conversion) {
        conversion.not_converted(&self.at, format!("{self} is not converted: {reason}"));
    }

    fn is_boot_dependency(&self) -> bool {
        let is_boot_target =
            |unit: &str| unit.strip_suffix(".target").is_some_and(|name| BOOT_TARGETS.contains(&name));
        matches!(self.key.as_str(), "After" | "Before" | "Wants" | "Requires" | "Conflicts")
            && self.value.split_whitespace().all(is_boot_target)
    }

    fn reason_for_omission(&self) -> &'static str {
        match self.key.as_str() {
            "After" | "Before" | "Wants" | "Requires" | "Requisite" | "BindsTo" | "PartOf" | "Conflicts"
            | "RequiresMountsFor" => "the task neither starts other units nor waits for them",
            "OnFailure" | "OnSuccess" => "use a notification, or a task with an `after` trigger",
            "Restart" | "RestartSec" => "set `retry` in the task",
            "DynamicUser" => "set `user` in the action",
            "SupplementaryGroups" => {
                "add its user to the groups, and list the user in execution.users_with_groups"
            }
            "Group" => "the program runs with the primary group of its user",
            "StateDirectory"
            | "CacheDirectory"
            | "LogsDirectory"
            | "RuntimeDirectory"
            | "ConfigurationDirectory" => "the directory is not created, and its variable is not set",
            "LoadCredential" | "LoadCredentialEncrypted" | "SetCredential" | "ImportCredential" => {
                "store the value as a secret"
            }
            "RemainAfterExit" => "systemd runs such a service only once, but the task runs every time",
            "ExecStartPost" | "ExecStop" => "it is supported only with `Type=oneshot`",
            key if SANDBOX_PREFIXES.iter().any(|prefix| key.starts_with(prefix)) => {
                "the program runs without systemd's sandbox"
            }
            _ => "tasks have no equivalent",
        }
    }
}

/// The settings that were not taken yet, in the order in which systemd reads them.
pub(super) struct Settings {
    /// The unit's main file.
    pub(super) at: Location,
    remaining: Vec<Setting>,
}

impl Settings {
    /// Parses a unit's main file and its drop-ins, and reports the lines that are not assignments.
    pub(super) fn parse(
        main: &SourceFile,
        drop_ins: &[SourceFile],
        conversion: &mut Conversion,
    ) -> Result<Self, Refusal> {
        let mut remaining = Vec::new();
        for file in std::iter::once(main).chain(drop_ins) {
            let mut section = None;
            for (number, line) in logical_lines(&file.text) {
                let at = Location::line(&file.path, number);
                if line.contains(['\0', char::REPLACEMENT_CHARACTER]) && !line.starts_with("Description") {
                    return Err(Refusal { at, reason: "the line is not valid UTF-8 text".into() });
                }
                if !line.starts_with("Description") {
                    conversion.report_odd_character(&at, &line);
                }
                if let Some(header) = line.strip_prefix('[') {
                    let Some(name) = header.strip_suffix(']') else {
                        return Err(Refusal {
                            at,
                            reason: "the section header does not end with `]`".into(),
                        });
                    };
                    section = Some(name.to_owned());
                } else if let (Some(section), Some((key, value))) = (&section, line.split_once('=')) {
                    let key = key.trim().to_owned();
                    remaining.push(Setting { section: section.clone(), key, value: value.trim().into(), at });
                } else {
                    let text = "the line is not a `KEY=VALUE` in a section; systemd ignores it too";
                    conversion.not_converted(&at, text);
                }
            }
        }
        Ok(Self { at: Location::file(&main.path), remaining })
    }

    /// Takes the assignments to some keys that form one list, which an empty value resets.
    pub(super) fn take_matching(&mut self, section: &str, is_key: impl Fn(&str) -> bool) -> Vec<Setting> {
        let is_wanted = |setting: &mut Setting| setting.section == section && is_key(&setting.key);
        let mut taken: Vec<Setting> = self.remaining.extract_if(.., is_wanted).collect();
        let start = taken.iter().rposition(|setting| setting.value.is_empty()).map_or(0, |reset| reset + 1);
        taken.split_off(start)
    }

    pub(super) fn take_list(&mut self, section: &str, key: &str) -> Vec<Setting> {
        self.take_matching(section, |other| other == key)
    }

    pub(super) fn take_last(&mut self, section: &str, key: &str) -> Option<Setting> {
        self.take_list(section, key).pop()
    }

    /// Takes the last value of a key that `convert` accepts, and reports the later ones, which it rejects.
    pub(super) fn take_converted<T>(
        &mut self,
        section: &str,
        key: &str,
        conversion: &mut Conversion,
        convert: impl Fn(&str) -> Option<T>,
    ) -> Option<T> {
        self.take_list(section, key).iter().rev().find_map(|setting| {
            let converted = convert(&setting.value);
            if converted.is_none() {
                setting.not_converted("the value is invalid or not supported", conversion);
            }
            converted
        })
    }

    /// Takes a timer's dependencies on its own service.
    pub(super) fn take_dependencies_on(&mut self, service: &str, conversion: &mut Conversion) {
        self.remaining.retain(|setting| {
            let is_own = matches!(setting.key.as_str(), "Requires" | "Wants") && setting.value == service;
            if is_own {
                conversion.advise(
                    &setting.at,
                    format!("{setting} is left out: it adds a run whenever the timer is started"),
                );
            }
            !is_own
        });
    }

    /// Reports every setting that was not taken.
    pub(super) fn finish(self, conversion: &mut Conversion) {
        for setting in self.remaining {
            let is_default = setting.value.is_empty()
                || (OFF_BY_DEFAULT.contains(&setting.key.as_str()) && boolean(&setting.value) == Some(false));
            // Only `systemctl enable` reads `[Install]`. Its result is in the `.wants` directories.
            if is_default || setting.section == "Install" {
                continue;
            }
            if setting.is_boot_dependency() {
                conversion
                    .advise(&setting.at, format!("{setting} is left out: it matters at boot and shutdown"));
            } else if matches!(setting.section.as_str(), "Unit" | "Timer" | "Service") {
                let reason = match home_section(&setting.key).filter(|home| *home != setting.section) {
                    Some(home) => format!("it belongs in `[{home}]`, so systemd ignores it too"),
                    None => setting.reason_for_omission().to_owned(),
                };
                setting.not_converted(reason, conversion);
            } else {
                let reason = format!("systemd ignores the section `[{}]` too", shown(&setting.section));
                setting.not_converted(reason, conversion);
            }
        }
    }
}

/// The section of keys that are often put into the wrong one.
fn home_section(key: &str) -> Option<&'static str> {
    match key {
        "Description" | "After" | "Wants" | "Requires" | "OnFailure" => Some("Unit"),
        "OnCalendar" | "Persistent" | "RandomizedDelaySec" => Some("Timer"),
        "User" | "Environment" | "WorkingDirectory" => Some("Service"),
        "WantedBy" => Some("Install"),
        _ => key.starts_with("Condition").then_some("Unit"),
    }
}
