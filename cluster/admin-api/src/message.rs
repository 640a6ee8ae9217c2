//! The admin API's requests and responses. Fields are only ever added.

mod buckets;
mod keys;
mod scrub;
mod status;
mod tokens;

pub use buckets::{BUCKETS_PATH, BucketInfo, BucketList, CreateBucket};
pub use keys::{CreateKey, CreatedKey, KEYS_PATH, KeyInfo, KeyList, KeyRole};
pub use scrub::{
    DiskScrubState, NodeScrubState, SCRUB_PATH, ScrubPassState, ScrubStarted, ScrubState,
    StartScrub, StartedPass,
};
pub use status::{
    ClusterStatus, DiskState, GarbageState, GatewayState, NodeState, PartitionsStatus, STATUS_PATH,
};
pub use tokens::{
    CreateToken, CreatedToken, RevokeToken, TOKEN_REVOKED_PATH, TOKENS_PATH, TokenRole,
};

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The code of a process that is starting: ask again.
pub const STARTING: &str = "Starting";

/// A refusal: a code for programs and a sentence for people.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Problem {
    /// Stable, for programs.
    pub code: String,
    /// What is wrong and what to do.
    pub message: String,
}

/// A deletion, done.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Deleted {
    /// What was deleted.
    pub deleted: String,
}
