//! What processes remember of their audit logs, as they answer a question and as the admin API shows it.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Puts a question to every process, and collects the answers that have come since the last request with it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AuditQuestion {
    pub id: [u8; 16],
    /// Asks for the deletions of the objects whose `BUCKET/KEY` begins so, instead of changes.
    pub deleted: Option<String>,
    /// How large one answer may be.
    pub bytes_max: u64,
}

/// What one process remembers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AuditAnswer {
    /// The id of the question.
    pub question: [u8; 16],
    pub process: String,
    pub list: AuditList,
}

/// Recent changes, or recent deletions of objects.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AuditList {
    /// The list lacks nothing that an answering process has done after this time, in milliseconds since 1970.
    pub since_ms: u64,
    /// Newest first.
    pub entries: Vec<AuditEntry>,
    /// The processes that have not answered.
    #[serde(default)]
    pub silent: Vec<String>,
    /// Who was asked, and how far back the answer reaches, in sentences.
    #[serde(default)]
    pub coverage: String,
}

/// A change that was made or refused. Texts are cut after 1,024 bytes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AuditEntry {
    /// Milliseconds since 1970.
    pub at_ms: u64,
    /// An access key's id, `admin token`, or whatever else made the change.
    pub by: String,
    /// The key's user, as `ACCOUNT/USER` if that is of another account; empty if there is none, or it is not known.
    #[serde(default)]
    pub user: String,
    /// The client's address, if a client asked for it.
    pub client: Option<String>,
    /// Empty where S3's port had no part in it.
    #[serde(default)]
    pub request_id: String,
    /// The account that it concerns; empty for the whole cluster.
    pub account: String,
    /// Such as `CreateAccessKey`.
    pub action: String,
    /// What was changed.
    pub what: String,
    /// Its new value; never a secret.
    pub value: String,
    /// The error's code; empty if the change was made.
    pub code: String,
}
