//! Selects the symbolic links that are kept as artifacts: those that lead to another artifact.

use std::collections::{BTreeMap, BTreeSet};

use escapement_domain::executions::artifact::link_destination;

/// Links that are followed for one, as in Linux.
const HOPS_MAX: usize = 40;

/// Whether the link at `path` leads to one of `files`, or to a directory that has some. `links` has their targets.
pub(super) fn leads_to_kept(path: &str, links: &BTreeMap<String, String>, files: &BTreeSet<String>) -> bool {
    let mut path = path.to_owned();
    for _ in 0..HOPS_MAX {
        let ends = path.match_indices('/').map(|(at, _)| at).chain([path.len()]);
        let Some((link, target)) = ends.filter_map(|end| links.get_key_value(&path[..end])).next() else {
            let below = format!("{path}/");
            return path.is_empty()
                || files.contains(&path)
                || files.range(below.clone()..).next().is_some_and(|file| file.starts_with(&below));
        };
        let Some(destination) = link_destination(link, target) else { return false };
        path = format!("{destination}{}", &path[link.len()..]).trim_start_matches('/').to_owned();
    }
    false
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_link_is_kept_if_it_leads_to_a_kept_file_or_directory() {
        let files = BTreeSet::from(["lib/a.so.1.2".to_owned()]);
        let links = [
            ("lib/a.so", "a.so.1", true),
            ("lib/a.so.1", "./a.so.1.2", true),
            ("lib64", "lib/", true),
            ("bin/a", "../lib64/a.so", true),
            ("missing", "lib/b.so", false),
            ("prefix", "li", false),
            ("loop", "loop", false),
            ("outside", "../lib", false),
            ("through", "outside/a.so", false),
        ];
        let targets =
            links.iter().map(|(path, target, _)| ((*path).to_owned(), (*target).to_owned())).collect();
        for (path, _, is_kept) in links {
            assert_eq!(leads_to_kept(path, &targets, &files), is_kept, "{path}");
        }
    }
}
