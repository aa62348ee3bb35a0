//! The `[[node]]` sections. Nodes must not share an id, address or directory.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::{Component, Path, PathBuf};

use escapement_base::collecting::SharedSort as _;
use escapement_base::identifier::NodeId;
use escapement_base::limits::{LABEL_BYTES_MAX, LABELS_MAX};
use escapement_domain::hosts::Labels;
use reqwest::Url;

use super::document::Section;
use super::endpoint::Endpoint;
use super::error::{ConfigFieldErrors, Place};
use super::sections::Reader;
use super::value::Entry;

/// One node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeConfig {
    /// Its id, which is never reused for another disk.
    pub id: NodeId,
    /// The advertised address of its HTTP API and dashboard.
    pub api: Endpoint,
    /// The advertised address for other nodes.
    pub peer: Endpoint,
    /// The listen addresses for the API and for peers.
    pub listen: (SocketAddr, SocketAddr),
    /// Its data directory.
    pub data: PathBuf,
    /// The URL under which users and targets reach this node, or any node of the cluster.
    pub(crate) public_url: String,
    /// Whether `public_url` was configured, and not derived from `api`.
    pub(crate) has_public_url: bool,
    /// The labels by which tasks select it as their host.
    pub labels: Labels,
}

/// Reads the nodes, by ascending id.
pub(super) fn read(
    sections: &[Section],
    directory: &Path,
    scheme: &str,
    errors: &mut ConfigFieldErrors,
) -> Vec<NodeConfig> {
    if sections.is_empty() {
        errors.add(&Place::File, "node", "is missing: must be one section [[node]] for each node");
    }
    let mut nodes: Vec<NodeConfig> =
        sections.iter().filter_map(|section| read_one(section, directory, scheme, errors)).collect();
    nodes.shared_sort_by_key(|node| node.id);
    reject_duplicates(sections, errors);
    nodes
}

fn read_one(
    section: &Section,
    directory: &Path,
    scheme: &str,
    errors: &mut ConfigFieldErrors,
) -> Option<NodeConfig> {
    let mut reader = Reader { section, errors };
    let id = reader
        .required("id", "a whole number from 1 on", |entry| entry.number().filter(|id| *id > 0).map(NodeId));
    let address = "a host and a port, such as node-1.example:7070, 10.0.0.1:7070 or [fd00::1]:7070";
    let parse = |text: &str| text.parse::<Endpoint>().ok();
    let api = reader.required("api", address, |entry| entry.text().and_then(parse));
    let reachable =
        "a host and a port that the other nodes reach, such as node-1.example:7170 or 10.0.0.1:7170";
    let peer = reader.required("peer", reachable, |entry| {
        entry.text().and_then(parse).filter(|endpoint| !endpoint.is_unspecified())
    });
    let local = "an address of this machine and a port, such as 0.0.0.0:7070";
    let mut listen = |key| {
        let parse = |text: &str| text.parse().ok().filter(|address: &SocketAddr| address.port() != 0);
        reader.given(key, local, |entry| entry.text().and_then(parse))
    };
    let listen_api = listen("listen_api");
    let listen_peer = listen("listen_peer");
    let data = reader.required("data", "a directory", |entry| {
        entry.text().filter(|path| !path.is_empty()).map(|path| directory.join(path))
    });
    let allowed = "an http or https URL without query, such as https://scheduler.example";
    let given = reader.given("public_url", allowed, |entry| entry.text().and_then(public_url));
    let allowed = format!(
        "at most {LABELS_MAX} labels with names and values of up to {LABEL_BYTES_MAX} bytes, such as {{ role = \"db\" }}"
    );
    let labels = reader.given("labels", &allowed, labels).unwrap_or_default();
    let api: Endpoint = api?;
    let peer: Endpoint = peer?;
    let listen = (listen_api.unwrap_or_else(|| api.listen()), listen_peer.unwrap_or_else(|| peer.listen()));
    // A node whose API is on the wildcard address is advertised under its peer host.
    let found = if api.is_unspecified() { peer.at_port(api.port()) } else { api.clone() };
    let has_public_url = given.is_some();
    let public_url = given.unwrap_or_else(|| format!("{scheme}://{found}"));
    Some(NodeConfig { id: id?, api, peer, listen, data: data?, public_url, has_public_url, labels })
}

fn labels(entry: &Entry) -> Option<Labels> {
    let fits = |text: &str| text.len() <= LABEL_BYTES_MAX && !text.contains(char::is_control);
    let label = |(name, values): (&str, Vec<&str>)| match values[..] {
        [value] if !name.is_empty() && !name.contains('=') && fits(name) && fits(value) => {
            Some((name.into(), value.into()))
        }
        _ => None,
    };
    let labels: Labels = entry.named_texts()?.into_iter().map(label).collect::<Option<_>>()?;
    (labels.len() <= LABELS_MAX).then_some(labels)
}

fn public_url(text: &str) -> Option<String> {
    let url: Url = text.parse().ok()?;
    let is_plain = matches!(url.scheme(), "http" | "https")
        && url.host_str().is_some_and(|host| !host.is_empty())
        && url.query().is_none()
        && url.fragment().is_none()
        && url.username().is_empty();
    is_plain.then(|| text.trim_end_matches('/').to_owned())
}

/// Reports every id, address and directory that two nodes share.
fn reject_duplicates(sections: &[Section], errors: &mut ConfigFieldErrors) {
    let mut seen: BTreeMap<(&str, String), (&Place, &str)> = BTreeMap::new();
    for section in sections {
        for key in ["id", "api", "peer", "data"] {
            let Some(entry) = section.get(key) else { continue };
            let (kind, value) = match key {
                "id" => ("id", entry.shown.clone()),
                "data" => ("data", normalize(entry.text().unwrap_or(&entry.shown)).display().to_string()),
                _ => ("address", entry.text().unwrap_or(&entry.shown).to_owned()),
            };
            match seen.get(&(kind, value.clone())) {
                Some((place, as_key)) => {
                    let place = match place {
                        Place::Line(line) => format!("in line {line}"),
                        Place::Variable(name) => format!("in {name}"),
                        Place::File => "elsewhere".to_owned(),
                    };
                    let problem =
                        format!("must be unique; found {}, which is also node.{as_key} {place}", entry.shown);
                    errors.add(&entry.place, section.key(key), problem);
                }
                None => drop(seen.insert((kind, value), (&entry.place, key))),
            }
        }
    }
}

/// Normalizes a path by removing `./` and repeated or trailing slashes.
fn normalize(path: &str) -> PathBuf {
    Path::new(path).components().filter(|component| *component != Component::CurDir).collect()
}
