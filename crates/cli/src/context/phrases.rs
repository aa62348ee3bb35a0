//! Phrases that the output of several areas has in common.

/// What it means that a run is extra.
pub(crate) const EXTRA_MEANING: &str = "it counts for no verdict, join, wait, watermark or incident";

/// A status, followed by the steps that did not succeed.
pub(crate) fn with_summary(status: &str, summary: Option<String>) -> String {
    summary.map_or_else(|| status.to_owned(), |summary| format!("{status} ({summary})"))
}

/// Describes a concurrency and a rate, such as `5 concurrent and 100/s`.
pub(crate) fn bounds(max_concurrent: Option<u32>, rate: Option<&str>) -> String {
    let concurrent = max_concurrent.map(|most| format!("{most} concurrent"));
    Vec::from_iter(concurrent.as_deref().into_iter().chain(rate)).join(" and ")
}

/// A count with its noun.
pub(crate) fn occurrences(count: u64) -> String {
    format!("{count} {}", if count == 1 { "occurrence" } else { "occurrences" })
}
