//! Validates membership requests.

use escapement_formats::json::{Field, Node, ValidationError, ValidationErrors, read, request_body};
use utoipa::ToSchema;

/// Maximum length of an address, in bytes.
const ADDRESS_BYTES_MAX: usize = 261;

request_body! {
    /// A node to add.
    #[derive(Debug, ToSchema)]
    pub struct NewNode("a node") {
        /// The node ID, which must never have been used before.
        id: u64 = required(read::integer(1..=u64::MAX)),
        /// The address of the node's HTTP API.
        #[schema(example = "127.0.0.1:7073")]
        api: String = required(address),
        /// The node's address for peer traffic.
        #[schema(example = "127.0.0.1:7173")]
        peer: String = required(address),
    }
}

request_body! {
    /// The target of a leadership transfer.
    #[derive(Debug, ToSchema)]
    pub struct Successor("this call") {
        /// The node ID. Default: the most up-to-date voter.
        to: Option<u64> = optional(read::integer(1..=u64::MAX)),
    }
}

/// Parses a node to add: its id, API address and peer address.
///
/// # Errors
/// All validation errors, at least one.
pub fn new_node(node: Node<'_>) -> Result<(u64, String, String), Vec<ValidationError>> {
    read::document(node, NewNode::read).map(|body| (body.id, body.api, body.peer))
}

/// Parses the optional target of a leadership transfer.
///
/// # Errors
/// All validation errors, at least one.
pub fn successor(node: Node<'_>) -> Result<Option<u64>, Vec<ValidationError>> {
    read::document(node, Successor::read).map(|body| body.to)
}

fn address(field: &Field<'_>, errors: &mut ValidationErrors) -> Option<String> {
    let passes = |text: &str| {
        let Some((host, port)) = text.rsplit_once(':') else { return false };
        !host.is_empty()
            && text.bytes().all(|byte| byte.is_ascii_graphic() && byte != b'/')
            && port.parse::<u16>().is_ok_and(|port| port > 0)
    };
    field.text(1..=ADDRESS_BYTES_MAX, passes, " in the form host:port", errors)
}
