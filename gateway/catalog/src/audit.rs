//! The audit log's lines about changes, and about temporary credentials: who made one, what it is, and from where. A request of S3's
//! port has a line of its own, too, with the same request id.
//!
//! What somebody chose is written as a string value, which the log's form quotes.

use parking_lot::Mutex;
use ringfort_coordinator::Coordinator;
use ringfort_wire::environment::Environment;
use ringfort_wire::message::{AuditAnswer, AuditEntry, AuditList};
use ringfort_wire::{link::Pulse, task::boxed};
use std::collections::VecDeque;
use std::net::IpAddr;
use std::sync::{Arc, OnceLock};
use tokio::time::{Duration, timeout};

/// How many characters of an unchecked text from a client are written to the log.
const EXCERPT_CHARS: usize = 256;
/// How many changes a process remembers, and how many entries it lists.
pub const RECENT_MAX: usize = 1_000;
/// How many deletions of objects it remembers.
const DELETIONS_MAX: usize = 10_000;

/// Who has made a change, if the request had no signature.
pub const BY_ANONYMOUS: &str = "anonymous";
/// The effect of a request that may have destroyed an object.
pub const PERHAPS_DELETED: &str = "perhaps deleted";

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
    /// The key's [user](crate::AccessKey::audit_user); empty without a key.
    pub user: &'a str,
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
            user = self.user,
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
    changes: Arc<Mutex<Recent>>,
    /// Kept apart, because they would crowd out the changes.
    deletions: Arc<Mutex<Recent>>,
}

/// Everything of one kind that a process has recorded since some time.
struct Recent {
    /// When the process started, or made the last entry that it has forgotten.
    since_ms: u64,
    /// Newest first.
    entries: VecDeque<AuditEntry>,
}

impl AuditLog {
    pub(crate) fn new(environment: Environment) -> Self {
        let empty = || Recent {
            since_ms: environment.now_ms(),
            entries: VecDeque::new(),
        };
        Self {
            changes: Arc::new(Mutex::new(empty())),
            deletions: Arc::new(Mutex::new(empty())),
            environment,
        }
    }

    /// Writes the event's line, and remembers it.
    pub fn record(&self, event: &AuditEvent<'_>) {
        event.write();
        self.remember(event, &self.changes, RECENT_MAX);
        if matches!(event.action, "DeleteBucket" | "RestoreBucket") {
            self.remember_deletion(event);
        }
    }

    /// Remembers an event that has deleted objects, or may have. It writes no line.
    pub fn remember_deletion(&self, event: &AuditEvent<'_>) {
        self.remember(event, &self.deletions, DELETIONS_MAX);
    }

    fn remember(&self, event: &AuditEvent<'_>, recent: &Mutex<Recent>, entries_max: usize) {
        let cut = |text: &str| match shortened(text) {
            start if start.len() < text.len() => format!("{start}…"),
            whole => whole.to_owned(),
        };
        let entry = AuditEntry {
            at_ms: self.environment.now_ms(),
            by: cut(event.by),
            user: cut(event.user),
            client: event.client.map(|address| address.to_string()),
            request_id: cut(event.request_id),
            account: cut(event.account),
            action: cut(event.action),
            what: cut(event.what),
            value: cut(event.value),
            code: cut(event.code),
        };
        let mut recent = recent.lock();
        if recent.entries.len() >= entries_max
            && let Some(forgotten) = recent.entries.pop_back()
        {
            recent.since_ms = forgotten.at_ms;
        }
        recent.entries.push_front(entry);
    }

    /// The latest changes or, with `deleted`, the deletions of the objects whose `BUCKET/KEY` begins so. A list that would outgrow
    /// `bytes_max` of JSON reaches less far back.
    pub fn list(&self, deleted: Option<&str>, bytes_max: u64) -> AuditList {
        let recent = deleted.map_or(&self.changes, |_| &self.deletions).lock();
        let start = shortened(deleted.unwrap_or_default());
        let bucket = start.split_once('/').map(|(bucket, _)| bucket);
        let is_wanted = |it: &&AuditEntry| it.what.starts_with(start) || bucket == Some(&it.what);

        let (mut list, mut bytes) = (AuditList::default(), 0);
        list.since_ms = recent.since_ms;
        for entry in recent.entries.iter().filter(is_wanted) {
            bytes += serde_json::json!(entry).to_string().len() as u64;
            if bytes > bytes_max || list.entries.len() == RECENT_MAX {
                list.since_ms = entry.at_ms;
                break;
            }
            list.entries.push(entry.clone());
        }
        list
    }

    /// Answers the questions that other processes post at the control nodes. Never returns.
    #[boxed]
    pub async fn keep_answering(self, coordinator: Coordinator) {
        let pulse = Pulse::new(self.environment.now_ms());
        let (mut turn, mut answered, mut answer) = (0, Vec::new(), None);
        loop {
            if answer.is_none() {
                pulse.wait(Duration::from_secs(1)).await;
            }
            let boards = coordinator.layout().map(|it| it.control_ids().0);
            let Some(board) = boards.and_then(|it| it.get(turn % it.len().max(1)).copied()) else {
                continue;
            };
            // Every board has every question, so one is enough. A failure shows in the asker's list of silent processes.
            let call = coordinator.ask_node(board, answer.take());
            let Ok(Ok(open)) = timeout(Duration::from_secs(2), call).await else {
                turn += 1;
                continue;
            };
            answered.retain(|id| open.iter().any(|it| it.id == *id));
            if let Some(it) = open.iter().find(|it| !answered.contains(&it.id)) {
                answered.push(it.id);
                answer = Some(AuditAnswer {
                    question: it.id,
                    process: coordinator.process_name().unwrap_or_default(),
                    list: self.list(it.deleted.as_deref(), it.bytes_max),
                });
            }
        }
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

/// An object, or one of its versions.
pub fn object_name(bucket: &str, key: &str, version: Option<&str>) -> String {
    let version = version.map(|id| format!("?versionId={id}"));
    format!("{bucket}/{key}{}", version.unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn delete(log: &AuditLog, what: &str) {
        log.remember_deletion(&AuditEvent {
            what,
            ..AuditEvent::default()
        });
    }

    fn names(list: &AuditList) -> Vec<&str> {
        list.entries.iter().map(|it| it.what.as_str()).collect()
    }

    #[test]
    fn a_search_finds_the_deletions_of_its_keys_and_of_their_bucket() {
        let log = AuditLog::new(Environment::os());
        let long = format!("b/{}", "k".repeat(1_024));
        for what in ["b/a?versionId=1", "b/other", "b2/a", "b/a/1", &long] {
            delete(&log, what);
        }
        for action in ["PutBucketPolicy", "DeleteBucket"] {
            log.record(&AuditEvent {
                action,
                what: "b",
                ..AuditEvent::default()
            });
        }
        assert_eq!(
            names(&log.list(Some("b/a"), u64::MAX)),
            ["b", "b/a/1", "b/a?versionId=1"]
        );
        assert_eq!(log.list(Some(&long), u64::MAX).entries.len(), 2);
        assert_eq!(names(&log.list(None, u64::MAX)), ["b", "b"]);
    }

    #[test]
    fn a_list_that_leaves_something_out_reaches_less_far_back() {
        let log = AuditLog::new(Environment::os());
        log.deletions.lock().since_ms = 0;
        (0..DELETIONS_MAX).for_each(|number| delete(&log, &format!("b/{number}/")));
        let reach = |start, bytes_max| {
            let list = log.list(Some(start), bytes_max);
            (list.entries.len(), list.since_ms > 0)
        };
        assert_eq!(reach("b/0/", u64::MAX), (1, false));
        assert_eq!(reach("b/0/", 10), (0, true));
        assert_eq!(reach("b/", u64::MAX), (RECENT_MAX, true));
        delete(&log, "b/one more");
        assert_eq!(reach("b/0/", u64::MAX), (0, true));
    }
}
