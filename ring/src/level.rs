//! The feature level: which stored forms a cluster may write, because every process of it can read them.
//!
//! It is in the layout, so gateways and nodes see the same one, and it only rises. At [`Level::FIRST`] everything that is
//! stored and sent is what the first release reads. Left out: which form needs which level (see `ringfort_wire::form`).

use core::fmt;
use serde::{Deserialize, Serialize};

/// A feature level.
#[derive(
    Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default, Serialize, Deserialize,
)]
pub struct Level(pub u8);

impl Level {
    /// The level that every release supports.
    pub const FIRST: Self = Self(0);
    /// The highest that this release supports.
    pub const NEWEST: Self = Self(2);
}

impl fmt::Display for Level {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}
