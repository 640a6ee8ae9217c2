//! What the model knows of one version, and what answers show of it. Pure.

use crate::recorded::line::Outcome;
use crate::whole::exemption::Exemption;
use crate::whole::promise::Promise;
use bytes::Bytes;

/// The id of the only version of a key without versions.
pub(super) const NULL: &str = "null";
/// A retention that outlasts every run but its closing: 1 January 2099.
pub(super) const FOREVER_MS: u64 = 4_070_908_800_000;

/// A broken promise, and what shows it.
pub(super) type Broken = (Promise, String);

/// Whether a version exists.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Presence {
    /// No answer has named it, and nobody has seen it.
    #[default]
    InDoubt,
    /// It does, unless it has expired.
    There,
    /// A deletion has no answer.
    MaybeRemoved,
    Gone,
}

/// A value that requests replace.
#[derive(Clone, Debug, Default)]
pub(super) struct Label<T> {
    acknowledged: T,
    pub(super) in_doubt: Vec<T>,
}

impl<T: Copy + PartialEq> Label<T> {
    pub(super) fn set(&mut self, value: T, outcome: Outcome) {
        match outcome {
            Outcome::Ok => self.acknowledged = value,
            Outcome::Unknown => self.in_doubt.push(value),
            Outcome::No | Outcome::Refused => {}
        }
    }

    pub(super) fn may_be(&self, value: T) -> bool {
        self.acknowledged == value || self.in_doubt.contains(&value)
    }
}

/// A version or a delete marker that was sent.
#[derive(Clone, Debug, Default)]
pub(super) struct Entry {
    /// Its number among the key's writes, which its metadata repeat.
    pub(super) write: usize,
    pub(super) id: Option<String>,
    pub(super) etag: Option<String>,
    /// `None`: a delete marker.
    pub(super) body: Option<Body>,
    pub(super) sent_ms: u64,
    /// By when it had its place in the history, or was refused.
    pub(super) decided_ms: Option<u64>,
    /// For a rewind's copy, the write whose metadata it has.
    pub(super) rewound_from: Option<usize>,
    pub(super) presence: Presence,
    /// Only acknowledged versions have a known place among the others.
    pub(super) is_acknowledged: bool,
    pub(super) is_encrypted: bool,
    /// How many tags it has.
    pub(super) tags: Label<usize>,
    pub(super) hold: Label<bool>,
    /// Whether its ACL lets everybody read it.
    pub(super) is_public: Label<bool>,
    /// Retentions only grow: the longest that was acknowledged, and the longest that was sent.
    pub(super) retained_until_ms: (u64, u64),
}

/// Bytes that print as their length.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct Body(pub(super) Bytes);

impl std::fmt::Debug for Body {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} bytes", self.0.len())
    }
}

impl Entry {
    pub(super) fn may_be_locked(&self, now_ms: u64) -> bool {
        self.hold.may_be(true) || self.retained_until_ms.1 > now_ms
    }

    /// Asked of a version that is gone. Without `slack_ms`, the cluster's clocks may be wrong by any amount.
    pub(super) fn is_surely_locked(&self, now_ms: u64, slack_ms: Option<u64>) -> bool {
        let until_ms = self.retained_until_ms.0;
        if !self.hold.may_be(false) || until_ms == FOREVER_MS {
            return true;
        }
        match slack_ms {
            Some(slack_ms) => until_ms > now_ms + slack_ms,
            None => until_ms > now_ms && !Exemption::RetentionByWrongClocks.excuses(),
        }
    }

    pub(super) fn is_among(&self, rows: &[Listed]) -> bool {
        rows.iter().any(|it| self.id.as_ref() == Some(&it.id))
    }

    /// The copy that a rewind makes. It has no lock of its own, and the ACL that its source had at some time.
    pub(super) fn rewound(&self, write: usize, sent_ms: u64) -> Self {
        Self {
            write,
            sent_ms,
            rewound_from: Some(self.write),
            etag: self.etag.clone(),
            body: self.body.clone(),
            is_encrypted: self.is_encrypted,
            is_public: Label {
                acknowledged: false,
                in_doubt: vec![true],
            },
            ..Self::default()
        }
    }

    pub(super) fn breaks(&self, promise: Promise, how: impl std::fmt::Debug) -> Broken {
        (promise, format!("{how:?}, but the model has {self:?}"))
    }
}

/// What a GET has shown.
#[derive(Debug)]
pub(super) struct Seen {
    pub(super) write: Option<usize>,
    pub(super) id: String,
    pub(super) etag: String,
    /// Where the bytes begin in the version.
    pub(super) offset: usize,
    pub(super) body: Body,
    pub(super) is_encrypted: bool,
    pub(super) tags: usize,
    pub(super) is_held: bool,
    pub(super) retained_until_ms: u64,
}

/// A row of a listing of versions.
#[derive(Clone, Debug, Default)]
pub(super) struct Listed {
    pub(super) key: String,
    pub(super) id: String,
    /// `None`: a delete marker.
    pub(super) etag: Option<String>,
    pub(super) class: String,
    pub(super) modified_ms: u64,
}
