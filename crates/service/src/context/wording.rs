//! Lists of names, and times, in messages.

use escapement_base::timestamp::Timestamp;

/// Joins the first `most` names with commas, and counts the others.
pub(crate) fn listed(names: impl ExactSizeIterator<Item = impl ToString>, most: usize) -> String {
    let others = names.len().saturating_sub(most);
    let shown = Vec::from_iter(names.take(most).map(|name| name.to_string())).join(", ");
    if others == 0 { shown } else { format!("{shown} and {others} more") }
}

/// An instant to the minute, such as `2027-03-01 02:00 UTC`.
pub(crate) fn format_time(at: Timestamp) -> String {
    let exact = at.to_string().replace('T', " ");
    format!("{} UTC", exact.rsplit_once(':').map_or(&*exact, |(minute, _)| minute))
}
