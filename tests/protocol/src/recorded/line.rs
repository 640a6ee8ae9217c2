//! One line of a recorded history: one operation of one client.
//!
//! ```json
//! {"client": 3, "op": 17, "kind": "put", "key": "k/1", "value": "c3-17", "if_match": "c1-4", "called": 100,
//!  "returned": 250, "outcome": "ok"}
//! ```
//!
//! `value`: the id that a put wrote or a get read, absent for a get that found nothing. `if_match` (the id of a value)
//! or `if_absent` make a write conditional. A list has `prefix` and `listed`, {key: id}, of all pages together.
//! `called`, `returned`: nanoseconds on one clock; without `returned` it was never answered. `torn`: what was wrong with
//! a body, where it was not, byte by byte, the body of one write. `ends`: of all lines with this text one happened; the
//! text is the id of a multipart upload, and they are its Completes (puts) and its Aborts.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// What was asked.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Deserialize, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Kind {
    /// Read a key.
    Get,
    /// Write a key.
    Put,
    /// Remove a key.
    Delete,
    /// List all keys below a prefix.
    List,
    /// End an upload, and make no object of it.
    Abort,
}

/// What was answered.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Deserialize, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Outcome {
    /// Done.
    Ok,
    /// The write's condition did not hold; or something else had ended the upload.
    No,
    /// Nothing was done, and nothing will be.
    Refused,
    /// It may have happened, or may yet.
    Unknown,
}

/// A line.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Line {
    /// Who asked.
    pub client: u32,
    /// The client's number for it.
    pub op: u64,
    /// What was asked.
    pub kind: Kind,
    /// Of a get, put or delete.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
    /// Of a list.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub prefix: Option<String>,
    /// What a put wrote, or a get read.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub value: Option<String>,
    /// Only if this value is there.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub if_match: Option<String>,
    /// Only if nothing is there.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub if_absent: bool,
    /// What a list found.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub listed: Option<BTreeMap<String, String>>,
    /// When it was asked, nanoseconds.
    pub called: u64,
    /// When it was answered, nanoseconds; `None`: never.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub returned: Option<u64>,
    /// The answer.
    pub outcome: Outcome,
    /// What was wrong with the body.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub torn: Option<String>,
    /// The upload that it ends, if it happens.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ends: Option<String>,
}

impl Line {
    /// A line of a client, not answered yet: a get that knows nothing, until more is said of it.
    #[must_use]
    pub fn new(client: u32, op: u64, kind: Kind, called: u64) -> Self {
        Self {
            client,
            op,
            kind,
            key: None,
            prefix: None,
            value: None,
            if_match: None,
            if_absent: false,
            listed: None,
            called,
            returned: None,
            outcome: Outcome::Unknown,
            torn: None,
            ends: None,
        }
    }

    /// The same with what was answered, and when.
    #[must_use]
    pub fn answered(mut self, returned: Option<u64>, outcome: Outcome) -> Self {
        (self.returned, self.outcome) = (returned, outcome);
        self
    }

    /// As it is written down: one line of JSON, without its end.
    #[must_use]
    pub fn to_json(&self) -> String {
        serde_json::to_string(self).unwrap_or_default()
    }

    /// Reads a line.
    ///
    /// # Errors
    /// What is wrong with it.
    pub fn parse(text: &str) -> Result<Self, String> {
        let line: Self = serde_json::from_str(text).map_err(|error| error.to_string())?;
        let (has_key, has_prefix) = (line.key.is_some(), line.prefix.is_some());
        let is_list = line.kind == Kind::List;
        if has_key == is_list || has_prefix != is_list {
            return Err("a list has a prefix, all others a key".to_owned());
        }
        if line.kind == Kind::Put && line.value.is_none() {
            return Err("a put has a value".to_owned());
        }
        if is_list && line.outcome == Outcome::Ok && line.listed.is_none() {
            return Err("a list that was answered has what it found".to_owned());
        }
        if line.returned.is_none() && line.outcome != Outcome::Unknown {
            return Err("an answer has its time".to_owned());
        }
        if line.returned.is_some_and(|returned| returned < line.called) {
            return Err("answered before it was asked".to_owned());
        }
        if line.if_absent && line.if_match.is_some() {
            return Err("one condition, not two".to_owned());
        }
        if line.kind == Kind::Abort && line.ends.is_none() {
            return Err("an abort ends an upload".to_owned());
        }
        Ok(line)
    }

    /// As a person reads it, times in milliseconds.
    #[must_use]
    pub fn describe(&self) -> String {
        let of = self.key.as_ref().or(self.prefix.as_ref());
        let condition = match (&self.if_match, self.if_absent) {
            (Some(value), _) => format!(" if {value}"),
            (None, true) => " if absent".to_owned(),
            (None, false) => String::new(),
        };
        let value = match (self.kind, &self.value) {
            (Kind::Get, None) => " nothing",
            (_, None) => "",
            (_, Some(value)) => &format!(" {value}"),
        };
        let end = self.returned.map_or("open".to_owned(), millis);
        format!(
            "{}..{end} client {} op {}: {:?} {}{value}{condition}: {:?}",
            millis(self.called),
            self.client,
            self.op,
            self.kind,
            of.map_or("", String::as_str),
            self.outcome
        )
    }
}

fn millis(nanos: u64) -> String {
    format!("{}.{:03}", nanos / 1_000_000, nanos / 1_000 % 1_000)
}
