//! The names of the items that belong to a feature with findings of its own. Processes send them as text, which must not change.

use std::fmt;

/// What a shared job works on. A link is `BUCKET/REMOTE/BUCKET`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ItemName<'a> {
    /// A link's copy and retries.
    Link(&'a str),
    /// A link's large objects.
    Transfers(&'a str),
    /// The check of a link's destination.
    Check(&'a str),
    /// A consumer of a feed.
    Subscription { name: &'a str, log: &'a str },
    /// The pairing with another site.
    Site,
    /// A tier's scan.
    Tier(&'a str),
    /// An import.
    Import(&'a str),
}

impl<'a> ItemName<'a> {
    /// `None` for any other item.
    pub fn parse(text: &'a str) -> Option<Self> {
        Some(match text.split(' ').collect::<Vec<_>>()[..] {
            ["link", link] => Self::Link(link),
            ["transfers", "of", link] => Self::Transfers(link),
            ["check", "of", link] => Self::Check(link),
            ["subscription", name, "of", "log", log] => Self::Subscription { name, log },
            ["the", "other", "site"] => Self::Site,
            ["tier", name] => Self::Tier(name),
            ["import", name] => Self::Import(name),
            _ => return None,
        })
    }
}

impl fmt::Display for ItemName<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Link(link) => write!(f, "link {link}"),
            Self::Transfers(link) => write!(f, "transfers of {link}"),
            Self::Check(link) => write!(f, "check of {link}"),
            Self::Subscription { name, log } => write!(f, "subscription {name} of log {log}"),
            Self::Site => f.write_str("the other site"),
            Self::Tier(name) => write!(f, "tier {name}"),
            Self::Import(name) => write!(f, "import {name}"),
        }
    }
}
