//! The names of the items that belong to a feature with findings of its own. Processes send them as text, which must not change.

/// What a shared job works on. A link is `BUCKET/REMOTE/BUCKET`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, derive_more::Display)]
pub enum ItemName<'a> {
    /// A link's copy and retries.
    #[display("link {_0}")]
    Link(&'a str),
    /// A link's large objects.
    #[display("transfers of {_0}")]
    Transfers(&'a str),
    /// The check of a link's destination.
    #[display("check of {_0}")]
    Check(&'a str),
    /// A consumer of a feed.
    #[display("subscription {name} of log {log}")]
    Subscription { name: &'a str, log: &'a str },
    /// The pairing with another site.
    #[display("the other site")]
    Site,
    /// A tier's scan.
    #[display("tier {_0}")]
    Tier(&'a str),
    /// An import.
    #[display("import {_0}")]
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
