//! The audit log's lines about changes, and about temporary credentials: who made one, what it is, and from where. A request of S3's
//! port has a line of its own, too, with the same request id.
//!
//! What somebody chose is written as a string value, which the log's form quotes.

use ringfort_types::id::ObjectKey;
use std::net::IpAddr;

/// What is written of a text that somebody chose and nobody has checked.
const EXCERPT_CHARS: usize = 256;

/// A change that was made, or refused.
#[derive(Clone, Copy, Debug, Default)]
pub struct AuditEvent<'a> {
    /// The access key's id, `admin token`, or whatever else made it. A person is a provider of identities and whom it knows.
    pub by: &'a str,
    /// The client's address; `None`: no client asked for it.
    pub client: Option<IpAddr>,
    /// Empty where S3's port had no part in it.
    pub request_id: &'a str,
    /// The account of the access key; without one, the account whose the changed thing is.
    pub account: &'a str,
    /// AWS's name of it, where there is one.
    pub action: &'a str,
    /// What was changed, by its name; several things with spaces between.
    pub what: &'a str,
    /// What it is now, if that can be said; never a secret.
    pub value: &'a str,
    /// The error's code; empty: it was made.
    pub code: &'a str,
}

impl AuditEvent<'_> {
    /// Writes the line.
    pub fn write(&self) {
        tracing::info!(
            target: "ringfort::audit",
            request_id = self.request_id,
            by = self.by,
            client = self.client.map(|address| address.to_string()).unwrap_or_default(),
            account = self.account,
            action = self.action,
            what = self.what,
            value = self.value,
            code = self.code,
            "change"
        );
    }
}

/// The beginning of a text that somebody chose.
pub fn excerpt(text: &str) -> String {
    text.chars().take(EXCERPT_CHARS).collect()
}

/// An unchecked path or name, cut to the length of the longest key.
pub fn shortened(text: &str) -> &str {
    &text[..text.floor_char_boundary(1024)]
}

/// An object by name. `selected`: the version or upload, as a query names it, or nothing.
pub fn object_name(bucket: &str, key: &ObjectKey, selected: &str) -> String {
    format!("{bucket}/{}{selected}", key.as_str())
}
