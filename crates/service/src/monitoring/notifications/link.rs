//! Links in messages that acknowledge a failing task.
//!
//! A link holds its subject and a MAC that only the cluster can compute, so nothing is stored for it. It
//! refers to one failure streak and has no effect once the task has recovered.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use escapement_base::identifier::TaskId;
use escapement_base::timestamp::Timestamp;
use escapement_security::{code_of, is_code_of};

/// The subject of an acknowledgement link.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProblemLink {
    /// The tenant.
    pub tenant: String,
    /// The notification whose message has the link.
    pub notification: String,
    /// The failing task.
    pub task: TaskId,
    /// The start of the failure streak.
    pub since: Timestamp,
}

impl ProblemLink {
    /// Key derivation label of the key that signs links.
    pub const PURPOSE: &str = "links in messages";

    /// The signed path of the acknowledgement page.
    #[must_use]
    pub fn path(&self, secret: &[u8; 32]) -> Option<String> {
        let Self { tenant, notification, task, since } = self;
        let payload = format!("{:032x}.{}.{notification}/{tenant}", task.0, since.0);
        let payload = URL_SAFE_NO_PAD.encode(payload);
        let code = code_of(secret, payload.as_bytes())?;
        Some(format!("/acknowledge/{payload}.{code}"))
    }

    /// Decodes the last segment of such a path, if this cluster signed it.
    #[must_use]
    pub fn read(key: &str, secret: &[u8; 32]) -> Option<Self> {
        let (payload, _) =
            key.split_once('.').filter(|(payload, code)| is_code_of(secret, payload.as_bytes(), code))?;
        let payload = String::from_utf8(URL_SAFE_NO_PAD.decode(payload).ok()?).ok()?;
        let (task, rest) = payload.split_once('.')?;
        let (since, rest) = rest.split_once('.')?;
        // A notification name cannot contain `/`.
        let (notification, tenant) = rest.split_once('/')?;
        Some(Self {
            tenant: tenant.to_owned(),
            notification: notification.to_owned(),
            task: TaskId(u128::from_str_radix(task, 16).ok()?),
            since: Timestamp(since.parse().ok()?),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_links_signed_by_the_cluster_are_accepted() {
        let link = ProblemLink {
            tenant: "a.b/c".into(),
            notification: "on-call.v2".into(),
            task: TaskId(u128::MAX - 1),
            since: Timestamp(1_700_000_000_123),
        };
        let path = link.path(&[1; 32]).expect("a path");
        let key = path.strip_prefix("/acknowledge/").expect("the page");
        assert_eq!(ProblemLink::read(key, &[1; 32]), Some(link));
        assert_eq!(ProblemLink::read(key, &[2; 32]), None, "made by another cluster");
        let (payload, code) = key.split_once('.').expect("a code");
        for wrong in [
            payload.to_owned(),
            format!("{payload}."),
            format!("{payload}.{}", &code[4..]),
            format!("A{key}"),
        ] {
            assert_eq!(ProblemLink::read(&wrong, &[1; 32]), None, "{wrong}");
        }
    }
}
