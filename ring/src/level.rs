//! The feature level: which stored forms a cluster may write, because all of its processes can read them.
//!
//! It is part of the layout, so gateways and nodes see the same level, and it never decreases. At [`Level::FIRST`] the first
//! release can read everything that is stored or sent. See `ringfort_types::form` for which form needs which level.

use alloc::string::{String, ToString as _};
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
    pub const NEWEST: Self = Self(5);
}

impl fmt::Display for Level {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// Refuses a feature until the cluster has reached the level that it needs. `current` is `None` while no layout is known.
///
/// # Errors
/// A sentence that begins with `feature`, so name it in the singular: "a quota".
pub fn require(
    feature: impl fmt::Display,
    needed: Level,
    current: Option<Level>,
) -> Result<(), LevelTooLow> {
    if current.is_some_and(|current| current >= needed) {
        return Ok(());
    }
    Err(LevelTooLow {
        feature: feature.to_string(),
        needed,
        current,
    })
}

/// The refusal of [`require`]. Each API gives it its own error code.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LevelTooLow {
    feature: String,
    needed: Level,
    current: Option<Level>,
}

impl fmt::Display for LevelTooLow {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let needed = self.needed;
        write!(f, "{} needs feature level {needed}, but ", self.feature)?;
        match self.current {
            Some(current) => write!(
                f,
                "the cluster is at level {current}: raise it with `ringfort layout apply --level {needed}`"
            ),
            None => f.write_str("the cluster has not formed yet"),
        }
    }
}

impl core::error::Error for LevelTooLow {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refusal_names_the_feature_both_levels_and_the_remedy() {
        let check = |current| require("a quota", Level(2), current).map_err(|it| it.to_string());
        assert_eq!(check(Some(Level(2))), Ok(()));
        assert_eq!(check(Some(Level(3))), Ok(()));
        assert_eq!(
            check(Some(Level(1))).unwrap_err(),
            "a quota needs feature level 2, but the cluster is at level 1: raise it with `ringfort layout apply --level 2`"
        );
        assert_eq!(
            check(None).unwrap_err(),
            "a quota needs feature level 2, but the cluster has not formed yet"
        );
    }
}
