//! Unit names, and the specifiers of systemd.unit(5) such as `%i` and `%h`.

use super::shell_word::{HOME, ShellWord};

/// The service manager that reads the units.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Manager {
    System,
    User,
    /// The path of the files does not tell. They are read as system units.
    Unknown,
}

/// The parts of `PREFIX@INSTANCE.KIND`.
#[derive(Clone, Copy)]
pub(super) struct UnitName<'a> {
    pub(super) full: &'a str,
    /// The name without its kind.
    pub(super) stem: &'a str,
    pub(super) prefix: &'a str,
    /// Empty for a template, absent for a plain unit.
    pub(super) instance: Option<&'a str>,
    pub(super) kind: &'a str,
}

impl<'a> UnitName<'a> {
    pub(super) fn of(full: &'a str) -> Self {
        let (stem, kind) = full.rsplit_once('.').unwrap_or((full, ""));
        let (prefix, instance) =
            stem.split_once('@').map_or((stem, None), |(prefix, rest)| (prefix, Some(rest)));
        Self { full, stem, prefix, instance, kind }
    }

    pub(super) fn is_template(&self) -> bool {
        self.instance == Some("")
    }

    /// The name of the template of an instance.
    pub(super) fn template(&self) -> Option<String> {
        self.instance.filter(|instance| !instance.is_empty()).map(|_| self.with_instance(""))
    }

    pub(super) fn with_instance(&self, instance: &str) -> String {
        format!("{}@{instance}.{}", self.prefix, self.kind)
    }
}

/// Expands the specifiers of one unit.
#[derive(Clone, Copy)]
pub(super) struct Specifiers<'a> {
    pub(super) unit: UnitName<'a>,
    pub(super) manager: Manager,
}

impl Specifiers<'_> {
    /// Expands text. Specifiers that describe the machine or the user are left to the shell.
    pub(super) fn expand(&self, text: &str) -> Result<ShellWord, String> {
        let mut word = ShellWord::default();
        let mut rest = text;
        while let Some((before, after)) = rest.split_once('%') {
            word.push_literal(before);
            let Some(letter) = after.chars().next().filter(char::is_ascii_alphanumeric) else {
                word.push_literal("%");
                rest = after.strip_prefix('%').unwrap_or(after);
                continue;
            };
            rest = &after[1..];
            if let Some(text) = self.of_unit(letter) {
                word.push_literal(&text);
            } else if let Some((before, expansion, after)) = self.at_run_time(letter) {
                word.push_literal(before);
                word.push_expansion(expansion);
                word.push_literal(after);
            } else {
                let unsupported =
                    || format!("the specifier `%{letter}` is not supported; `%%` is a percent sign");
                word.push_literal(self.constant(letter).ok_or_else(unsupported)?);
            }
        }
        word.push_literal(rest);
        Ok(word)
    }

    /// Expands text that is needed before the task runs.
    pub(super) fn literal(&self, text: &str) -> Result<String, String> {
        let word = self.expand(text)?;
        Ok(word.literal().ok_or("it has a specifier that depends on the machine or the user")?.to_owned())
    }

    fn of_unit(&self, letter: char) -> Option<String> {
        let UnitName { full, stem, prefix, instance, .. } = self.unit;
        let last_component = prefix.rsplit('-').next().unwrap_or(prefix);
        Some(match letter {
            'n' => full.into(),
            'N' => stem.into(),
            'p' => prefix.into(),
            'P' => unescape(prefix),
            'i' => instance.unwrap_or_default().into(),
            'I' => unescape(instance.unwrap_or_default()),
            'j' => last_component.into(),
            'J' => unescape(last_component),
            'f' => format!("/{}", unescape(instance.unwrap_or(prefix)).trim_start_matches('/')),
            _ => return None,
        })
    }

    /// Returns a shell expansion, with the text before and after it.
    fn at_run_time(&self, letter: char) -> Option<(&'static str, &'static str, &'static str)> {
        let expansion = match (letter, self.manager) {
            ('H', _) => "$(uname -n)",
            ('l', _) => "$(uname -n | cut -d. -f1)",
            ('v', _) => "$(uname -r)",
            ('m', _) => "$(cat /etc/machine-id)",
            ('b', _) => "$(tr -d - </proc/sys/kernel/random/boot_id)",
            (_, Manager::System) => return None,
            ('h', _) => HOME,
            ('u', _) => "$(id -un)",
            ('U', _) => "$(id -u)",
            ('g', _) => "$(id -gn)",
            ('G', _) => "$(id -g)",
            ('t', Manager::User) => return Some(("/run/user/", "$(id -u)", "")),
            ('C', Manager::User) => return Some(("", HOME, "/.cache")),
            ('E', Manager::User) => return Some(("", HOME, "/.config")),
            ('D', Manager::User) => return Some(("", HOME, "/.local/share")),
            _ => return None,
        };
        Some(("", expansion, ""))
    }

    fn constant(&self, letter: char) -> Option<&'static str> {
        Some(match letter {
            'T' => "/tmp",
            'V' => "/var/tmp",
            _ if self.manager == Manager::User => return None,
            // These describe the user of the service manager, whatever `User=` says.
            'h' => "/root",
            'u' | 'g' => "root",
            'U' | 'G' => "0",
            't' => "/run",
            'C' => "/var/cache",
            'D' => "/usr/share",
            'E' => "/etc",
            'L' => "/var/log",
            'S' => "/var/lib",
            _ => return None,
        })
    }
}

/// Reverses `systemd-escape`.
fn unescape(name: &str) -> String {
    let name = name.replace('-', "/");
    let mut parts = name.split("\\x");
    let mut bytes = parts.next().unwrap_or_default().as_bytes().to_vec();
    for part in parts {
        if let Some(byte) = part.get(..2).and_then(|digits| u8::from_str_radix(digits, 16).ok()) {
            bytes.push(byte);
            bytes.extend(part[2..].bytes());
        } else {
            bytes.extend(b"\\x".iter().copied().chain(part.bytes()));
        }
    }
    String::from_utf8_lossy(&bytes).into_owned()
}
