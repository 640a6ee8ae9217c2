//! The model of health. Everything that the store promises is a claim, and each claim is confirmed, broken or unknown.
//!
//! `status`, `doctor`, the metrics and the console present claims, and add no judgement of their own.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// What the store promises. The order is that of urgency.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
#[derive(strum::IntoStaticStr, strum::VariantArray)]
#[strum(serialize_all = "snake_case", const_into_str)]
pub enum ClaimKind {
    /// Clients are served.
    Serving,
    /// Every version's body is intact.
    Readable,
    /// Every generation of a key is at its source, or was retired.
    Keys,
    /// A tier holds every body that was moved to it.
    Tier,
    /// All replicas and fragments exist, so the stated failures are survived.
    Redundant,
    /// A remote has a complete copy of a bucket.
    RemoteCopy,
    /// Every event reaches its consumers.
    Events,
    /// An import has left nothing behind that needs an operator.
    Import,
    /// Snapshots become final, and their schedules are kept.
    Snapshots,
    /// Background jobs make progress.
    Jobs,
    /// Processes, clocks, disks and settings are as the guarantees need them.
    #[serde(other)]
    Cluster,
}

impl ClaimKind {
    /// Every kind.
    pub const ALL: &[Self] = <Self as strum::VariantArray>::VARIANTS;

    /// Its name in JSON and in metrics.
    pub const fn name(self) -> &'static str {
        self.into_str()
    }
}

/// What the evidence says about a claim.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
#[derive(strum::IntoStaticStr)]
#[strum(serialize_all = "snake_case", const_into_str)]
pub enum ClaimState {
    /// A recent check has found it true.
    Confirmed,
    /// No check has run yet, the last one is too old, or it could not be made.
    Unknown,
    /// It is known to be false.
    Broken,
}

impl ClaimState {
    /// Every state.
    pub const ALL: [Self; 3] = [Self::Confirmed, Self::Unknown, Self::Broken];

    /// Its name in JSON and in metrics.
    pub const fn name(self) -> &'static str {
        self.into_str()
    }
}

/// One promise, with its evidence.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Claim {
    /// What is promised.
    pub kind: ClaimKind,
    /// The tier, link or import that it is about; empty: the whole store.
    pub subject: String,
    /// What the evidence says.
    pub state: ClaimState,
    /// What confirmed it, what broke it, or why it is unknown, in a sentence.
    pub evidence: String,
    /// When the evidence was gathered, or since when the claim is broken, in milliseconds since 1970.
    pub at_ms: Option<u64>,
    /// Whether an unknown claim has waited too long for its check. That needs an operator, as a broken claim does.
    pub is_overdue: bool,
}

impl Claim {
    /// A claim that a check confirmed at `at_ms`.
    pub fn confirmed(kind: ClaimKind, subject: &str, evidence: String, at_ms: u64) -> Self {
        Self {
            kind,
            subject: subject.to_owned(),
            state: ClaimState::Confirmed,
            evidence,
            at_ms: Some(at_ms),
            is_overdue: false,
        }
    }

    /// A claim that is known to be false.
    pub fn broken(kind: ClaimKind, subject: &str, evidence: String, since_ms: Option<u64>) -> Self {
        Self {
            state: ClaimState::Broken,
            at_ms: since_ms,
            ..Self::confirmed(kind, subject, evidence, 0)
        }
    }

    /// A claim without recent evidence. `last_ms` is when it was last confirmed.
    pub fn unknown(
        kind: ClaimKind,
        subject: &str,
        why: String,
        last_ms: Option<u64>,
        is_overdue: bool,
    ) -> Self {
        Self {
            state: ClaimState::Unknown,
            is_overdue,
            ..Self::broken(kind, subject, why, last_ms)
        }
    }

    /// Whether an operator has to act.
    pub fn needs_action(&self) -> bool {
        self.state == ClaimState::Broken || self.is_overdue
    }
}
