//! The cluster page: nodes and warnings for operators.

use std::collections::BTreeMap;

use askama::Template;
use escapement_base::collecting::CollectTree as _;
use escapement_base::identifier::NodeId;
use escapement_service::ServiceError;
use escapement_service::context::cluster::{ClusterStatus, NodeStatus};

use crate::context::csv::{optional_cell, table};
use crate::context::formatting::{counted, size};
use crate::context::frame::{Frame, Page, Visitor};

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
    let (status, used) = status_with_usage(&visitor).await?;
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
        let disk = node.disk.zip(used.get(&node.id)).map(|(disk, used)| {
            let free = disk.free.map(|free| format!(", {} free", size(free))).unwrap_or_default();
            format!("{}{free}", size(*used))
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

/// The status, and the bytes in each node's data directory.
async fn status_with_usage(
    visitor: &Visitor,
) -> Result<(ClusterStatus, BTreeMap<NodeId, u64>), ServiceError> {
    let service = visitor.call.service.cluster_service();
    let (status, extensions) =
        futures::try_join!(service.cluster_status(&visitor.caller), service.other_disk_use(&visitor.caller))?;
    let used = status
        .nodes
        .iter()
        .filter_map(|node| Some((node.id, node.disk?.used_bytes(extensions.get(&node.id)))));
    let used = used.collect_tree();
    Ok((status, used))
}

pub(crate) async fn csv(visitor: Visitor) -> Page {
    let (status, used) = status_with_usage(&visitor).await?;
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
            optional_cell(used.get(&node.id).copied()),
            optional_cell(node.disk.and_then(|disk| disk.free)),
        ]
    };
    Ok(table("cluster", CSV_HEAD, &status.nodes.iter().map(row).collect()))
}
