//! Whether every object is on all its replicas, and the sentence that says so.

use crate::capacity::counted;
use crate::figures::{bytes, moment, span};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Whether everything is on all its replicas.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ReplicationState {
    /// Whether every object is on all its replicas, as far as all nodes that must know say so.
    pub is_whole: bool,
    /// That, or what is lacking, in a sentence.
    pub sentence: String,
    /// The node of the control set whose view this is; `None`: none answers, and the figures below are empty.
    pub seen_by: Option<String>,
    /// When it looked, milliseconds since 1970.
    pub seen_ms: u64,
    /// Partitions with fewer replicas that are available and complete than they should have.
    pub partitions_short: u64,
    /// Of these, those that lack a majority.
    pub without_quorum: u64,
    /// Replicas that they lack, all together.
    pub replicas_short: u64,
    /// About how many bytes these hold: an estimate, by what disks hold on average.
    pub bytes_short: u64,
    /// Since when something is lacking, milliseconds since 1970.
    pub since_ms: Option<u64>,
    /// Whether it was so when that node began to watch: then it may be so for longer.
    pub is_since_start: bool,
    /// Bytes a second that new members copied in the last half minute.
    pub bytes_per_s: u64,
    /// In about how many seconds the replicas are made that are to be made; `None`: none is being made. Those of nodes that
    /// are away and may come back are not among them.
    pub left_s: Option<u64>,
    /// Nodes that have not compared what they hold since the last one was away.
    pub uncompared: Vec<String>,
    /// Nodes whose last comparison found something, which is being repaired.
    pub differing: Vec<String>,
    /// When the earliest of the last comparisons began, milliseconds since 1970.
    pub compared_ms: Option<u64>,
    /// Chunks that disks owe and are fetching.
    pub missing_chunks: u64,
    /// Rows and chunks that replicas missed while the process that answers wrote, and have not been given yet.
    pub hints_waiting: u64,
    /// Partitions on the move.
    pub moving: u64,
    /// Whether moves that only balance are stopped.
    pub is_balancing_paused: bool,
    /// Replicas that would be made if they were not; counted only where they are.
    pub paused_moves: Option<u64>,
    /// Whether `ringfort layout abort` would take anything back.
    #[serde(default)]
    pub can_abort: bool,
    /// Whether a storage class has a number of replicas of its own.
    #[serde(default)]
    pub has_classes: bool,
    /// Whether objects may be erasure-coded.
    #[serde(default)]
    pub has_codes: bool,
    /// Versions that the damage log knows to be lost. Accepted losses are left out, as in the next two.
    #[serde(default)]
    pub lost_versions: u64,
    /// Replicas and fragments that no disk can supply.
    #[serde(default)]
    pub lost_chunks: u64,
    /// Disks on which the last scrub left rows or chunks damaged.
    #[serde(default)]
    pub damaged_disks: u64,
}

/// So many replicas or fragments, in words.
pub fn pieces(count: u64) -> String {
    match count {
        1 => "1 replica or fragment".to_owned(),
        _ => format!("{count} replicas or fragments"),
    }
}

impl ReplicationState {
    /// The answer to "is everything replicated?". If nothing is known to lack but not everything was compared yet, it is no "no".
    pub fn word(&self) -> &'static str {
        let lacks = self.partitions_short + self.missing_chunks + self.hints_waiting;
        match self.is_whole {
            true => "YES",
            false if self.damage().is_some() => "NO",
            false if self.seen_by.is_none() => "UNKNOWN",
            false if lacks == 0 && self.differing.is_empty() => "BEING COMPARED",
            false => "NO",
        }
    }

    /// What is known to be lost, in a sentence.
    pub fn loss(&self) -> Option<String> {
        match (self.lost_versions, self.lost_chunks) {
            (0, 0) => None,
            (0, chunks) => Some(format!(
                "{} cannot be rebuilt: `ringfort doctor` says what to do.",
                pieces(chunks)
            )),
            (versions, _) => Some(format!(
                "The damage log has {}: `ringfort doctor` says what to do.",
                counted(versions, "lost or damaged version")
            )),
        }
    }

    /// What is known to be lost or damaged, in a sentence.
    pub fn damage(&self) -> Option<String> {
        self.loss().or_else(|| {
            let disks = self.damaged_disks;
            (disks > 0).then(|| {
                format!("The last scrub left damage on {}: `ringfort scrub --wait` repairs what it can.", counted(disks, "disk"))
            })
        })
    }

    /// Judges the figures: sets whether everything is whole, and the sentence. `replicas`: N. `partitions`: how many
    /// there are. `lacking`: how many have a member that did not answer the process that asks. `reason`: what a node
    /// that is missed waits for, if one is.
    pub fn judge(&mut self, replicas: u8, partitions: u64, lacking: u64, reason: Option<&str>) {
        self.is_whole = false;
        let or_class = match (self.has_classes, self.has_codes) {
            (true, true) => ", or the replicas or fragments that its storage class asks for",
            (true, false) => ", or as many as its storage class asks for",
            (false, true) => ", or has all fragments of its erasure code",
            (false, false) => "",
        };
        self.sentence = if self.seen_by.is_none() {
            format!(
                "No node of the control set reports the state of the replicas. As this process sees it, {lacking} of \
                 {partitions} partitions lack a replica."
            )
        } else if self.partitions_short > 0 {
            self.what_is_short(partitions, reason)
        } else if lacking > 0 {
            format!(
                "{lacking} of {partitions} partitions have a replica on a node that does not answer this process, but is up \
                 for the control set."
            )
        } else if !self.uncompared.is_empty() {
            format!(
                "Every partition has its {replicas} replicas{or_class}, but these nodes have not compared their data yet: {} \
                 (`ringfort repair` does it now).",
                self.uncompared.join(", ")
            )
        } else if let Some(what) = self.what_is_open() {
            format!("Some data is not fully replicated yet: {what}.")
        } else {
            self.is_whole = true;
            let count = match replicas {
                1 => "its one replica".to_owned(),
                more => format!("{more} replicas"),
            };
            match self.compared_ms {
                Some(compared_ms) => format!(
                    "Every object is on {count}{or_class}. All nodes have compared their data since {}.",
                    moment(compared_ms)
                ),
                None => format!("Every object is on {count}{or_class}."),
            }
        };
    }

    fn what_is_short(&self, partitions: u64, reason: Option<&str>) -> String {
        let since = match (self.since_ms, self.is_since_start) {
            (None, _) => String::new(),
            (Some(since_ms), false) => format!(", since {}", moment(since_ms)),
            (Some(since_ms), true) => format!(
                ", since {} or earlier: {} has only watched since then",
                moment(since_ms),
                self.seen_by.as_deref().unwrap_or("the reporting node")
            ),
        };
        let quorum = match self.without_quorum {
            0 => String::new(),
            count => format!(" {count} of them have no quorum: requests for their keys get 503."),
        };
        let mending = match (self.left_s, reason) {
            (Some(left_s), None) => format!(
                "Repairing at {} per second: done in about {}.",
                bytes(self.bytes_per_s),
                span(left_s)
            ),
            (Some(left_s), Some(reason)) => format!(
                "Lost replicas are being rebuilt at {} per second: done in about {}. {reason}",
                bytes(self.bytes_per_s),
                span(left_s)
            ),
            (None, Some(reason)) => reason.to_owned(),
            (None, None) => "Nothing is being copied yet.".to_owned(),
        };
        let or_fragment = if self.has_codes { " or a fragment" } else { "" };
        format!(
            "{} of {partitions} partitions lack a replica{or_fragment} (about {}{since}).{quorum} {mending}",
            self.partitions_short,
            bytes(self.bytes_short)
        )
    }

    fn what_is_open(&self) -> Option<String> {
        let mut what = Vec::new();
        if self.missing_chunks > 0 {
            what.push(format!("{} chunks are being fetched", self.missing_chunks));
        }
        if self.hints_waiting > 0 {
            what.push(format!(
                "{} writes that a replica missed are waiting to be delivered",
                self.hints_waiting
            ));
        }
        if !self.differing.is_empty() {
            what.push(format!(
                "differences that {} found are being repaired",
                self.differing.join(", ")
            ));
        }
        (!what.is_empty()).then(|| what.join("; "))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(change: impl Fn(&mut ReplicationState), wanted: (bool, &str)) {
        let mut state = ReplicationState {
            seen_by: Some("n1".to_owned()),
            compared_ms: Some(60_000),
            ..ReplicationState::default()
        };
        change(&mut state);
        state.judge(3, 256, 0, None);
        assert_eq!((state.is_whole, state.sentence.as_str()), wanted);
    }

    #[test]
    fn only_what_all_have_compared_is_whole() {
        check(
            |_| {},
            (
                true,
                "Every object is on 3 replicas. All nodes have compared their data since 1970-01-01T00:01:00Z.",
            ),
        );
        check(
            |state| state.uncompared = vec!["n2".to_owned(), "n3".to_owned()],
            (
                false,
                "Every partition has its 3 replicas, but these nodes have not compared their data yet: n2, n3 (`ringfort \
                 repair` does it now).",
            ),
        );
        check(
            |state| {
                state.missing_chunks = 4;
                state.differing = vec!["n2".to_owned()];
            },
            (
                false,
                "Some data is not fully replicated yet: 4 chunks are being fetched; \
                 differences that n2 found are being repaired.",
            ),
        );
    }

    #[test]
    fn what_is_short_is_said_with_its_bytes_its_begin_and_its_end() {
        let short = |state: &mut ReplicationState| {
            state.partitions_short = 12;
            state.bytes_short = 3 << 20;
            state.since_ms = Some(1_000);
        };
        check(
            |state| {
                short(state);
                state.bytes_per_s = 1 << 20;
                state.left_s = Some(3);
            },
            (
                false,
                "12 of 256 partitions lack a replica (about 3.0 MiB, since 1970-01-01T00:00:01Z). Repairing at 1.0 MiB per \
                 second: done in about 3s.",
            ),
        );
        let mut state = ReplicationState {
            seen_by: Some("n1".to_owned()),
            left_s: Some(3),
            ..ReplicationState::default()
        };
        short(&mut state);
        state.judge(3, 256, 0, Some("n4 does not answer."));
        let both = "rebuilt at 0 B per second: done in about 3s. n4 does not answer.";
        assert!(state.sentence.ends_with(both), "{}", state.sentence);
        check(
            |state| {
                short(state);
                state.is_since_start = true;
                state.without_quorum = 2;
            },
            (
                false,
                "12 of 256 partitions lack a replica (about 3.0 MiB, since 1970-01-01T00:00:01Z or earlier: n1 has only \
                 watched since then). 2 of them have no quorum: requests for their keys get 503. Nothing is being copied yet.",
            ),
        );
    }

    #[test]
    fn without_a_conductor_nothing_is_claimed() {
        let mut state = ReplicationState::default();
        state.judge(3, 256, 7, None);
        assert!(
            !state.is_whole && state.sentence.starts_with("No node of the control set"),
            "{}",
            state.sentence
        );
        state.seen_by = Some("n1".to_owned());
        state.judge(3, 256, 7, None);
        assert!(!state.is_whole, "{}", state.sentence);
    }
}
