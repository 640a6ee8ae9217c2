//! The admin API's requests and responses. Fields are only ever added.

mod buckets;
mod keys;
mod scrub;
mod status;
mod tokens;

pub use buckets::*;
pub use keys::*;
pub use scrub::*;
pub use status::*;
pub use tokens::*;

use crate::step::Step;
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
    /// What to do, in order. `message` ends with their text.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub steps: Vec<Step>,
}

/// A deletion, done.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Deleted {
    /// What was deleted.
    pub deleted: String,
}
