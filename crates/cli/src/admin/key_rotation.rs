//! `cluster rotate-key`: re-encrypts the cluster's state with the current master key.

use std::time::Duration;

use escapement_client::client::{Client, Request};
use escapement_client::failure::Failure;
use escapement_client::screen::Screen;
use escapement_client::zone::Zone;
use escapement_responses::secrets::{MasterKeyRotation, Undecryptable};
use escapement_service::admin::cluster::master_keys::ValueCounts;

/// How long a rotation may take.
const TIMEOUT: Duration = Duration::from_secs(10 * 60);

pub(crate) const EXAMPLES: &str = "\
Examples:
  escapement config reload          on every node, with the new key in the first line of the master key file
  escapement cluster rotate-key

Covers all tenants while the cluster runs, and is safe to repeat. It is refused unless every member is up and has the same first \
key. When it succeeds, remove the old key from the nodes, but keep a copy: older backups need it. Requires the role cluster-admin.";

pub(crate) async fn run(client: &Client, screen: &mut Screen<'_>) -> Result<(), Failure> {
    let request = Request::post(["api", "cluster", "master-key", "rotate"]).timeout(TIMEOUT);
    let response = client.execute(&request).await;
    let response =
        response.map_err(|failure| failure.advise_on_conflict("correct this and run the command again"))?;
    screen.response(&response, summary)?;
    match response.parse::<MasterKeyRotation>()?.remaining {
        remaining @ 1.. => {
            Err(Failure::stopped(format!("the rotation is incomplete: {remaining} not re-encrypted"))
                .advise("restore the missing key, or set or delete these values, and run this command again"))
        }
        0 => Ok(()),
    }
}

fn summary(rotation: &MasterKeyRotation, _: Zone) -> String {
    let counts = ValueCounts { secrets: rotation.secrets, channels: rotation.channels };
    let mut lines = vec![format!("re-encrypted {counts} with master key {}", rotation.master_key)];
    for Undecryptable { kind, name, tenant, reason } in &rotation.undecryptable {
        lines.push(format!("cannot decrypt {kind} {name} of {tenant}: {reason}"));
    }
    let others = &rotation.other_keys;
    if rotation.remaining == 0 && counts == ValueCounts::default() && !others.is_empty() {
        lines.push(format!("other keys are loaded ({}), but only the first key encrypts", others.join(", ")));
        lines.push("to change to a new key, move it to the first line, reload every node, and run this command again".into());
        lines.push("an old key can be removed from the nodes; older backups still need it".into());
    } else if rotation.remaining == 0 {
        lines.push("the cluster needs no other key; older backups still do".into());
    }
    lines.join("\n") + "\n"
}
