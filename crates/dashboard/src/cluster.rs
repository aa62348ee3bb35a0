//! The cluster page: nodes and warnings for operators.

use askama::Template;
use escapement_service::cluster::service::{DiskStatus, NodeStatus};

use super::csv::{optional_cell, table};
use super::formatting::{counted, size};
use super::frame::{Frame, Page, Visitor};

const CSV_HEAD: &str =
    "node,role,answers,api,entries_behind,attempts,drained,disk_used_bytes,disk_free_bytes";

#[derive(Template)]
#[template(path = "cluster.html")]
struct ClusterPage {
    frame: Frame,
    headline: String,
    warnings: Vec<String>,
    nodes: Vec<NodeRow>,
}

struct NodeRow {
    id: String,
    role: &'static str,
    is_silent: bool,
    api: String,
    behind: String,
    work: String,
    disk: String,
}

pub(crate) async fn show(visitor: Visitor) -> Page {
    let status = visitor.call.service.cluster_service().cluster_status(&visitor.caller).await?;
    let nodes = counted(status.nodes.len(), "node", "nodes");
    let headline = match (status.leader, status.silent.len()) {
        (None, _) => format!("No leader among {nodes}"),
        (Some(_), 0) if status.nodes.len() == 1 => "The node is up".into(),
        (Some(_), 0) => format!("All {nodes} are up"),
        (Some(_), silent) => {
            format!("{} of {nodes} {} not responding", silent, if silent == 1 { "is" } else { "are" })
        }
    };
    let row = |node: &NodeStatus| {
        let disk = node.disk.map(|disk| {
            let free = disk.free.map(|free| format!(", {} free", size(free))).unwrap_or_default();
            format!("{}{free}", size(used_bytes(&disk)))
        });
        let work = status.work.get(&node.id).copied().unwrap_or_default();
        NodeRow {
            id: node.id.to_string(),
            role: node.role,
            is_silent: status.silent.contains(&node.id),
            api: node.api.clone(),
            behind: node.lag.map_or_else(String::new, |lag| {
                if lag == 0 { "up to date".into() } else { format!("{lag} entries behind") }
            }),
            work: if status.recovering.contains(&node.id) {
                "recovering".into()
            } else if work.drained {
                "drained".into()
            } else {
                counted(work.running, "attempt", "attempts")
            },
            disk: disk.unwrap_or_default(),
        }
    };
    let page = ClusterPage {
        frame: Frame::new("Cluster", "Cluster", &visitor),
        headline,
        warnings: status.warnings(),
        nodes: status.nodes.iter().map(row).collect(),
    };
    Ok(visitor.show(&page))
}

/// Disk space used by a node's data, in bytes.
fn used_bytes(disk: &DiskStatus) -> u64 {
    let used = disk.used;
    used.raft_log + used.snapshots + used.event_log + used.read_models + used.output
}

pub(crate) async fn csv(visitor: Visitor) -> Page {
    let status = visitor.call.service.cluster_service().cluster_status(&visitor.caller).await?;
    let row = |node: &NodeStatus| {
        let work = status.work.get(&node.id).copied().unwrap_or_default();
        vec![
            node.id.to_string(),
            node.role.to_owned(),
            (!status.silent.contains(&node.id)).to_string(),
            node.api.clone(),
            optional_cell(node.lag),
            work.running.to_string(),
            work.drained.to_string(),
            optional_cell(node.disk.as_ref().map(used_bytes)),
            optional_cell(node.disk.and_then(|disk| disk.free)),
        ]
    };
    Ok(table("cluster", CSV_HEAD, &status.nodes.iter().map(row).collect()))
}
