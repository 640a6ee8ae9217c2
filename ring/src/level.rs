//! Feature levels, and the table of the capabilities that each level enables.
//!
//! During an upgrade, a cluster runs two releases at once. Its feature level says what all of its processes understand, and
//! therefore what any of them may store or send. The level is part of the layout, so gateways and nodes see the same one, and it
//! never decreases.
//!
//! Code names a capability instead of a number: `layout.level >= level::KNOWN_SECRETS`. Once a level has shipped in a release,
//! nothing may be added to it, so new capabilities need the next level. Whatever [`Level::OLDEST`] allows needs no check.
//!
//! A new field in a stored value needs no constant here. Declare it, with the level that it needs, in `ringfort_types::form`.

use alloc::string::{String, ToString as _};
use core::fmt;
use serde::{Deserialize, Serialize};

/// A feature level.
#[derive(
    Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default, Serialize, Deserialize,
)]
pub struct Level(pub u8);

impl Level {
    /// The level of the first stored formats.
    pub const FIRST: Self = Self(0);
    /// The lowest level at which this release serves. It raises an older store to this level before it opens any disk.
    pub const OLDEST: Self = Self(6);
    /// The highest level that this release supports.
    pub const NEWEST: Self = Self(7);
}

// Level 7 has not shipped yet: add the capabilities of release 0.7.0 here.

/// Every process remembers a secret before it replaces or revokes it. So a start can tell that any other secret is a new one.
pub const KNOWN_SECRETS: Level = Level(7);

/// Buckets may ask for compression, and bodies may be stored compressed.
pub const COMPRESSION: Level = Level(7);

/// Every process records the use of access keys. So a key without a record has not been used.
pub const SIGHTINGS: Level = Level(7);

impl fmt::Display for Level {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// Refuses a feature until the cluster has reached the level that it needs. `current` is `None` while no layout is known.
///
/// # Errors
/// Fails if `current` is unknown or below `needed`. The message begins with "`feature` needs", so name the feature in the
/// singular: "a quota".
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

/// The error of [`require`]: a feature needs a higher level than the cluster has. Each API maps this to its own error code.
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
        let check = |current| require("a quota", Level(7), current).map_err(|it| it.to_string());
        assert_eq!(check(Some(Level(7))), Ok(()));
        assert_eq!(check(Some(Level(8))), Ok(()));
        assert_eq!(
            check(Some(Level(6))).unwrap_err(),
            "a quota needs feature level 7, but the cluster is at level 6: raise it with `ringfort layout apply --level 7`"
        );
        assert_eq!(
            check(None).unwrap_err(),
            "a quota needs feature level 7, but the cluster has not formed yet"
        );
    }
}
