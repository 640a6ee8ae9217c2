//! The audit log's lines about changes, and about temporary credentials: who made one, what it is, and from where. A request of S3's
//! port has a line of its own, too, with the same request id.
//!
//! What somebody chose is written as a string value, which the log's form quotes.

use parking_lot::Mutex;
use ringfort_types::id::ObjectKey;
use ringfort_wire::environment::Environment;
use std::collections::VecDeque;
use std::net::IpAddr;
use std::sync::{Arc, OnceLock};

/// How many characters of an unchecked text from a client are written to the log.
const EXCERPT_CHARS: usize = 256;
/// How many changes a process remembers.
const RECENT_MAX: usize = 1_000;

/// A line's fields, as a JSON object.
pub type AuditRecord = serde_json::Value;
/// Gets every line of this process, whatever the log level.
pub static AUDIT_SINK: OnceLock<Box<dyn Fn(AuditRecord) + Send + Sync>> = OnceLock::new();

/// Writes a line to the log and to the [`AUDIT_SINK`]. The log does not quote a field before the semicolon.
#[macro_export]
macro_rules! audit_line {
    ($message:literal $(, $bare:ident = $text:expr)?; $($name:ident = $value:expr),+) => {
        tracing::info!(target: "ringfort::audit", $($bare = %$text,)? $($name = $value,)+ $message);
        if let Some(sink) = $crate::audit::AUDIT_SINK.get() {
            let mut record = $crate::audit::AuditRecord::from_iter([("message", $message) $(, (stringify!($bare), $text))?]);
            $(record[stringify!($name)] = $value.into();)+
            sink(record);
        }
    };
}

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
    /// Writes the line. This alone suits routine events, which would crowd the rest out of the [`AuditLog`].
    pub fn write(&self) {
        crate::audit_line!(
            "change";
            request_id = self.request_id,
            by = self.by,
            client = self.client.map(|address| address.to_string()).unwrap_or_default(),
            account = self.account,
            action = self.action,
            what = self.what,
            value = self.value,
            code = self.code
        );
    }
}

/// Writes changes to the log, and remembers the latest ones of this process. Cheap to clone.
#[derive(Clone)]
pub struct AuditLog {
    environment: Environment,
    recent: Arc<Mutex<RecentChanges>>,
}

/// Every change that a process has recorded since some time.
#[derive(Clone, Debug)]
pub struct RecentChanges {
    /// When the process started, or made the last change that it has forgotten.
    pub since_ms: u64,
    /// Oldest first.
    pub changes: VecDeque<RecordedChange>,
}

/// An [`AuditEvent`] with its time. Long texts are cut.
#[derive(Clone, Debug)]
#[allow(missing_docs, reason = "the fields are those of `AuditEvent`")]
pub struct RecordedChange {
    pub at_ms: u64,
    pub by: String,
    pub client: Option<IpAddr>,
    pub account: String,
    pub action: String,
    pub what: String,
    pub value: String,
    pub code: String,
}

impl AuditLog {
    pub(crate) fn new(environment: Environment) -> Self {
        let recent = RecentChanges {
            since_ms: environment.now_ms(),
            changes: VecDeque::new(),
        };
        Self {
            environment,
            recent: Arc::new(Mutex::new(recent)),
        }
    }

    /// Writes the event's line, and remembers it.
    pub fn record(&self, event: &AuditEvent<'_>) {
        event.write();
        let cut = |text: &str| match shortened(text) {
            start if start.len() < text.len() => format!("{start}…"),
            whole => whole.to_owned(),
        };
        let change = RecordedChange {
            at_ms: self.environment.now_ms(),
            by: cut(event.by),
            client: event.client,
            account: cut(event.account),
            action: cut(event.action),
            what: cut(event.what),
            value: cut(event.value),
            code: cut(event.code),
        };
        let mut recent = self.recent.lock();
        if recent.changes.len() >= RECENT_MAX
            && let Some(forgotten) = recent.changes.pop_front()
        {
            recent.since_ms = forgotten.at_ms;
        }
        recent.changes.push_back(change);
    }

    /// What this process remembers.
    pub fn recent(&self) -> RecentChanges {
        self.recent.lock().clone()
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
