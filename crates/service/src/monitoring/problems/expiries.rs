//! API keys, certificates and calendars that run out.

use escapement_base::identifier::TenantId;
use escapement_base::timestamp::{Span, Timestamp};
use escapement_domain::monitoring::ledger::{Day, PROBLEM_LISTED_FOR};
use escapement_domain::tasks::rules::calendars::StoredCalendar;
use escapement_domain::tenants::rules::security::StoredApiKey;
use escapement_schedule::calendar::{Calendar, CalendarMode, Days};
use escapement_security::Permission;

use super::conditions::sees_tenant;
use super::{Problem, ProblemKind, ProblemService, Problems, Remedy};
use crate::context::caller::Caller;
use crate::context::ports::CertificateEnd;

/// How long before its end a key or a certificate is listed.
const NOTICE: Span = Span::hours(30 * 24);
/// A short-lived key is listed only for one in this many parts of its life.
const KEY_LIFE_PARTS: u64 = 10;
const CALENDAR_NOTICE_DAYS: i32 = 60;

fn verb(end: Timestamp, now: Timestamp) -> &'static str {
    if end <= now { "expired" } else { "expires" }
}

/// An expired key stays listed for as long as it was announced, up to a week. Nobody may have needed it any more.
fn ending_key(stored: &StoredApiKey, now: Timestamp) -> Option<Problem> {
    let end = stored.key.expires_at?;
    let notice = NOTICE.min(Span(stored.lifetime()?.0 / KEY_LIFE_PARTS));
    let since = end.minus(notice);
    if now < since || now > end.plus(notice.min(PROBLEM_LISTED_FOR)) {
        return None;
    }

    let name = &stored.key.name;
    let cause = format!("the API key {} at {end}", verb(end, now));
    Some(Problem {
        remedies: vec![
            Remedy::of("give it a new secret", &["token", "rotate", name]),
            Remedy::of("revoke it, if nothing uses it", &["token", "revoke", name]),
        ],
        ..Problem::new(ProblemKind::Expiring, format!("key {name}").into(), name.to_string(), cause, since)
    })
}

fn ending_certificate(certificate: &CertificateEnd, now: Timestamp) -> Option<Problem> {
    let CertificateEnd { setting, file, at } = certificate;
    let since = at.minus(NOTICE);
    if now < since {
        return None;
    }

    let key = format!("certificate {setting}").into();
    let cause = format!("a certificate in {file} {} at {at}", verb(*at, now));
    Some(Problem {
        remedies: vec![Remedy::of(
            "issue new certificates",
            &["cluster", "certificates", "--config", "FILE"],
        )],
        ..Problem::new(ProblemKind::Expiring, key, (*setting).to_owned(), cause, since)
    })
}

/// A calendar's last listed date, and the day from which its end is announced.
///
/// A list of closed days counts as complete through the year in which its last entry begins. A single closure or a freeze is no
/// yearly list.
fn end_of_list(calendar: &Calendar) -> Option<(Day, Day)> {
    let lists_open_days = calendar.mode == CalendarMode::Only;
    if calendar.is_enforced() || calendar.days.len() < 2 && !lists_open_days {
        return None;
    }
    let ranges = || {
        calendar.days.iter().filter_map(|days| match *days {
            Days::Dates { from, to } => Some((from, to)),
            Days::Yearly { .. } => None,
        })
    };

    let (year, month, day) = ranges().map(|(_, to)| to).max()?;
    let last = Day::parse(&format!("{year}-{month:02}-{day:02}"))?;
    let (last_year, ..) = ranges().map(|(from, _)| from).max()?;
    let end = if lists_open_days { last } else { Day::parse(&format!("{last_year}-12-31"))? };
    Some((last, Day(end.0 - CALENDAR_NOTICE_DAYS)))
}

fn ending_calendar(name: &str, stored: &StoredCalendar, now: Timestamp) -> Option<Problem> {
    let (last, from) = end_of_list(&stored.calendar).filter(|(_, from)| Day::in_utc(now) >= *from)?;
    let since = from.start().max(stored.updated_at);
    let cause = format!("the calendar lists no date after {last}");
    Some(Problem {
        remedies: vec![Remedy::of("add the later dates", &["calendar", "put", name, "-f", "FILE"])],
        ..Problem::new(ProblemKind::Expiring, format!("calendar {name}").into(), name.into(), cause, since)
    })
}

impl ProblemService<'_> {
    pub(super) fn list_expiries(self, caller: &Caller, tenant: Option<TenantId>, list: &mut Problems) {
        let now = self.now();
        let is_reader = sees_tenant(caller, Permission::Read);
        if is_reader && let Some(configuration) = &self.deps.configuration {
            let certificates = configuration.certificate_ends();
            list.items.extend(certificates.iter().filter_map(|it| ending_certificate(it, now)));
        }

        let Some(tenant) = tenant else { return };
        self.deps.replica.read(|state| {
            if sees_tenant(caller, Permission::ManageTokens) {
                let keys = state.security().api_keys_of(tenant);
                list.items.extend(keys.filter_map(|(_, stored)| ending_key(stored, now)));
            }
            if is_reader {
                let calendars = state.calendars();
                let used = calendars.of(tenant).filter(|(name, _)| calendars.users(tenant, name) > 0);
                list.items.extend(used.filter_map(|(name, stored)| ending_calendar(name, stored, now)));
            }
        });
    }
}

#[cfg(test)]
mod tests {
    use escapement_formats::json;

    use super::*;
    use crate::tasks::schedules::calendar_input;

    fn announced_from(text: &str) -> Option<String> {
        let calendar = calendar_input::calendar(json::parse(text.as_bytes()).expect("JSON")).expect("valid");
        Some(end_of_list(&calendar)?.1.to_string())
    }

    #[test]
    fn a_calendar_is_listed_from_sixty_days_before_the_end_of_its_last_listed_year() {
        for (calendar, expected) in [
            (r#"{"days":["Sat","2027-03-26/2027-03-29","12-25"]}"#, Some("2027-11-01")),
            // A closure over the new year lists no holidays of that year.
            (r#"{"days":["2027-03-26","2027-12-31/2028-01-02"]}"#, Some("2027-11-01")),
            (r#"{"mode":"only","days":["2027-01-04/2027-01-29"]}"#, Some("2026-11-30")),
            (r#"{"days":["2027-03-26"]}"#, None),
            (r#"{"days":["Sat","12-25"]}"#, None),
        ] {
            assert_eq!(announced_from(calendar).as_deref(), expected, "{calendar}");
        }
    }

    #[test]
    fn a_certificate_is_listed_from_thirty_days_before_its_end() {
        let at = Timestamp(4_000_000_000_000);
        let certificate = CertificateEnd { setting: "tls.certificate", file: "api.pem".into(), at };
        assert_eq!(ending_certificate(&certificate, at.minus(NOTICE).minus(Span(1))), None);

        let listed = ending_certificate(&certificate, at.minus(NOTICE)).expect("listed");
        assert_eq!(ending_certificate(&certificate, at.minus(Span(1))), Some(listed), "its text is stable");
    }
}
