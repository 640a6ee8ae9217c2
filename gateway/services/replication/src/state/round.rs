//! How far the keys of a link have been compared for a planned switch.

use crate::state::record::LinkIncarnation;
use tokio::time::Instant;

#[derive(Clone)]
pub(crate) struct Round {
    /// Those of the link and of the follower.
    pub(crate) incarnations: (LinkIncarnation, Option<String>),
    /// The key before the next page. It stays before the last, which every try compares.
    pub(crate) after: Option<String>,
    /// How many of the recorded erasures it has allowed for.
    pub(crate) erasures: usize,
    /// Whether the follower seemed to have more versions, or changes of its own.
    pub(crate) has_extras: bool,
    pub(crate) continued: Instant,
}
