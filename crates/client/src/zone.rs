//! Formats times in the local zone if it is known, otherwise in UTC. Table headers name the zone.
//!
//! The local zone comes from `TZ`, or else from the target of `/etc/localtime`. Does not contain: zones
//! without an IANA name; a `TZ` such as `CET-1CEST` gives UTC instead of a guess.

use std::path::Path;

use chrono::{DateTime, FixedOffset};
use chrono_tz::Tz;
use escapement_base::timestamp::Timestamp;
use escapement_schedule::local_time;

/// The time zone in which a command shows times.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Zone(pub Tz);

impl Zone {
    /// The user's local zone.
    pub fn of_terminal() -> Self {
        let named = std::env::var("TZ").ok().filter(|name| !name.is_empty());
        let found = match named {
            Some(name) => parse(&name),
            None => std::fs::read_link("/etc/localtime").ok().and_then(|link| of_link(&link)),
        };
        // Normalize the aliases of UTC.
        Self(
            found
                .filter(|zone| {
                    !matches!(zone, Tz::Etc__UTC | Tz::Etc__UCT | Tz::Etc__Universal | Tz::Etc__Zulu)
                })
                .unwrap_or(Tz::UTC),
        )
    }

    /// The zone's name, for headers.
    pub fn name(self) -> &'static str {
        self.0.name()
    }

    /// Writes an instant as `2026-03-01 02:00:00`.
    pub fn show(self, instant: Timestamp) -> String {
        self.local(instant)
            .map_or_else(|| instant.to_string(), |local| local.format("%Y-%m-%d %H:%M:%S").to_string())
    }

    /// Writes an instant as `2026-03-01 02:00:00.000 +01:00`.
    pub(crate) fn show_exactly(self, instant: Timestamp) -> String {
        self.local(instant).map_or_else(
            || instant.to_string(),
            |local| local.format("%Y-%m-%d %H:%M:%S%.3f %:z").to_string(),
        )
    }

    /// Writes the time of day as `02:00:00.000`.
    pub fn show_time(self, instant: Timestamp) -> String {
        self.local(instant)
            .map_or_else(|| instant.to_string(), |local| local.format("%H:%M:%S%.3f").to_string())
    }

    /// Converts a timestamp to this zone's local time.
    fn local(self, instant: Timestamp) -> Option<DateTime<FixedOffset>> {
        local_time(self.0, instant)
    }
}

fn parse(name: &str) -> Option<Tz> {
    let name = name.strip_prefix(':').unwrap_or(name);
    name.parse().ok().or_else(|| of_link(Path::new(name)))
}

/// `/usr/share/zoneinfo/Europe/Berlin` is Europe/Berlin.
fn of_link(link: &Path) -> Option<Tz> {
    let (_, name) = link.to_str()?.split_once("zoneinfo/")?;
    name.trim_start_matches("posix/").parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_zone_is_named_directly_or_by_its_file() {
        for name in [
            "Europe/Berlin",
            ":Europe/Berlin",
            "/usr/share/zoneinfo/Europe/Berlin",
            "../usr/share/zoneinfo/Europe/Berlin",
        ] {
            assert_eq!(parse(name), Some(Tz::Europe__Berlin), "{name}");
        }
        assert_eq!(parse("CET-1CEST"), None);
    }

    #[test]
    fn an_instant_is_shown_on_the_zones_clock() {
        let instant = Timestamp::parse("2026-07-01T12:00:00.250Z").expect("valid");
        let berlin = Zone(Tz::Europe__Berlin);
        assert_eq!(berlin.show(instant), "2026-07-01 14:00:00");
        assert_eq!(berlin.show_exactly(instant), "2026-07-01 14:00:00.250 +02:00");
        assert_eq!(berlin.show_time(instant), "14:00:00.250");
    }
}
