//! Fuzz targets for the parsers that this project wrote itself. `tests/fuzz` runs them under libFuzzer.
//!
//! They live in the library because most parsers are private, and so that every test run compiles them. A
//! target must not panic, hang or exhaust memory on any input.

mod importers;
mod stored;
mod text;

/// A parser and the inputs that the fuzzer starts from.
#[derive(Clone, Copy, Debug)]
pub struct Target {
    /// The value of `FUZZ_TARGET` that selects it.
    pub name: &'static str,
    /// Parses an input and returns whether it was accepted.
    pub run: fn(&[u8]) -> bool,
    /// Valid inputs.
    pub seeds: fn() -> Vec<Vec<u8>>,
}

/// Every target outside the Raft crate.
pub const TARGETS: &[Target] = &[
    Target { name: "cron", run: text::cron, seeds: text::cron_seeds },
    Target { name: "posix_tz", run: text::posix_tz, seeds: text::posix_tz_seeds },
    Target { name: "tzif", run: text::tzif, seeds: text::tzif_seeds },
    Target { name: "json", run: text::json, seeds: text::json_seeds },
    Target { name: "document", run: text::document, seeds: text::document_seeds },
    Target { name: "references", run: text::references, seeds: text::references_seeds },
    Target { name: "expression", run: text::expression, seeds: text::expression_seeds },
    Target { name: "crontab", run: importers::crontab, seeds: importers::crontab_seeds },
    Target { name: "systemd", run: importers::systemd, seeds: importers::systemd_seeds },
    Target { name: "calendar_event", run: importers::calendar_event, seeds: importers::calendar_event_seeds },
    Target { name: "kubernetes", run: importers::kubernetes, seeds: importers::kubernetes_seeds },
    Target { name: "dkron", run: importers::dkron, seeds: importers::dkron_seeds },
    Target { name: "event_block", run: stored::event_block, seeds: stored::event_block_seeds },
    Target { name: "event_files", run: stored::event_files, seeds: stored::event_files_seeds },
    Target { name: "output_pack", run: stored::output_pack, seeds: stored::output_pack_seeds },
    Target { name: "store", run: escapement_store::fuzzing::read, seeds: escapement_store::fuzzing::seeds },
    Target { name: "snapshot", run: stored::snapshot, seeds: stored::snapshot_seeds },
    Target { name: "backup", run: stored::backup, seeds: stored::backup_seeds },
];

fn seeds(texts: &[&str]) -> Vec<Vec<u8>> {
    texts.iter().map(|text| text.as_bytes().to_vec()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A seed that is rejected, for example after a format changed, leaves the fuzzer stuck at the first
    /// check.
    #[test]
    fn every_target_accepts_its_seeds_and_survives_their_truncation() {
        for Target { name, run, seeds } in TARGETS {
            let seeds = seeds();
            assert!(!seeds.is_empty(), "{name}");
            for (number, seed) in seeds.iter().enumerate() {
                assert!(run(seed), "seed {number} of {name}");
                for length in (0..seed.len()).step_by(seed.len().div_ceil(16)) {
                    run(&seed[..length]);
                }
            }
        }
    }
}
