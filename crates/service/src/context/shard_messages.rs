//! The messages between shards. Any node of a shard can serve them, and each can be repeated.

use std::sync::Arc;

use bytes::Bytes;
use escapement_actors::ports::{ArtifactKey, ArtifactRange};
use escapement_base::identifier::{ExecutionId, TaskId};
use escapement_domain::messages::command::Idempotency;
use escapement_domain::messages::record::Hash;
use escapement_domain::messages::response::Rejection;
use escapement_domain::tenants::session::SessionId;
use escapement_domain::tenants::shard::{ShardRejection, ShardRequest};
use escapement_executor::{CallbackMessage, LeaseToken};
use escapement_history::output::OutputPosition;
use serde::{Deserialize, Serialize};

use crate::context::error::ServiceError;

/// A request to another shard. New variants go at the end.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum LinkRequest {
    /// The response is an `ArrivalStatus`.
    Status { tenant: Arc<str>, epoch: u64 },
    /// The response is the `ArrivalStatus` after the step.
    Step(Box<ShardRequest>),
    /// A query for linking, the directory or forwarding.
    Routing(Box<RoutingRequest>),
    /// About the output and artifacts of a tenant that moves.
    Files(FileRequest),
    /// The response is the shard's view of the tenant's move after the operation, or why that was rejected.
    Admin(Box<AdminRequest>),
    /// The response lists the tenants that the shard knows of.
    Inventory,
}

/// Why a request to another shard failed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum LinkError {
    /// It may succeed later.
    #[error("{0}")]
    Unavailable(String),
    /// Repeating it will not help.
    #[error("{0}")]
    Rejected(String),
}

impl From<ServiceError> for LinkError {
    fn from(error: ServiceError) -> Self {
        use ShardRejection::{BadRecord, NameTaken, NewerFormat};
        match error {
            ServiceError::NoRoom
            | ServiceError::Invalid { .. }
            | ServiceError::Rejected(
                Rejection::TooMany { .. } | Rejection::Shard(NameTaken | NewerFormat(_) | BadRecord(_), _),
            ) => Self::Rejected(describe(&error)),
            _ => Self::Unavailable(error.to_string()),
        }
    }
}

fn describe(error: &ServiceError) -> String {
    match error {
        ServiceError::Invalid { faults } if let Some(first) = faults.first() => first.detail.clone(),
        _ => error.to_string(),
    }
}

/// A query of another shard. New variants go at the end.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum RoutingRequest {
    Describe,
    Presence(Arc<str>),
    Assignment(Arc<str>, IfNew),
    Owner(OpaqueCredential),
    Standing(Arc<str>, Bearer),
    Callback(ExecutionId, LeaseToken, CallbackMessage),
    LastMove(Arc<str>),
}

/// What the directory does with a name that no shard has.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum IfNew {
    Ignore,
    Assign,
    AssignTo(Arc<str>),
}

/// A credential that does not name its tenant.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum OpaqueCredential {
    /// The id and the digest of an API key.
    ApiKey(u64, [u8; 32]),
    /// The digest of a hook's key.
    Hook(Hash),
    /// The digest of a ping key, and its task if it is a signed one.
    Ping(Hash, Option<TaskId>),
    /// The lease token of a callback.
    Callback(ExecutionId, LeaseToken),
}

/// The holder of a bearer token.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Bearer {
    Token { subject: Arc<str>, id: Option<String> },
    ApiKey(u64, [u8; 32]),
    Session(Arc<str>, SessionId),
}

/// An administrator's operation on its way to another shard.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct AdminRequest {
    pub(crate) subject: String,
    pub(crate) correlation_id: Arc<str>,
    pub(crate) tenant: Arc<str>,
    pub(crate) operation: Operation,
}

/// An operation that concerns only the shard that serves it. New variants go at the end.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Operation {
    View,
    Start(Arc<str>),
    Abort,
    AbandonSource,
    Delete(Option<Idempotency>),
    DeleteCopies,
    Force,
    /// The view's `problem` is the warning about tasks that choose nodes.
    FindNodeBound,
}

/// A request about a tenant's files. New variants go at the end.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum FileRequest {
    /// To the target. The response has a message for each file that it cannot store.
    Store { tenant: Arc<str>, epoch: u64, pieces: Vec<Piece> },
    /// To the source. The response is a page of output.
    ReadOutput { tenant: Arc<str>, position: OutputPosition, limit: u32 },
    /// To the source. The response is the content, or why it cannot be read.
    ReadArtifacts { tenant: Arc<str>, range: ArtifactRange },
}

/// The two files of an attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum FileKind {
    /// All its output, as one encoded page.
    Output,
    /// The bytes of all its artifacts.
    Artifacts,
}

/// One file of one attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct FileId {
    pub(crate) attempt: ArtifactKey,
    pub(crate) kind: FileKind,
}

/// A part of a file. The pieces of one file are sent in order, with none of another file between them.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Piece {
    pub(crate) file: FileId,
    pub(crate) file_bytes: u64,
    pub(crate) offset: u64,
    pub(crate) content: Bytes,
}

impl Piece {
    pub(crate) fn end(&self) -> u64 {
        self.offset.saturating_add(self.content.len() as u64)
    }
}
