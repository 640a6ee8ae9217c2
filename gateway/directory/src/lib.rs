//! Asks a company's directory about people and their groups (docs/internals/design/people.md).
//!
//! [`Directory`] is all that the rest of Ringfort knows of LDAP, so that simulations can replace it.

mod filter;
mod ldap;
mod members;
mod record;
mod server;
#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests;

pub use filter::{GroupFilter, UserFilter};
pub use ldap::{LdapDirectory, Search};
pub use server::{ServerConfig, Tls};

use futures_util::future::BoxFuture;

/// A person, as the directory describes them now.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Entry {
    /// The id that the entry keeps for life, and that no other entry ever gets, as `ATTRIBUTE:VALUE`.
    pub id: String,
    /// Its distinguished name (DN), exactly as the directory returned it.
    pub dn: String,
    /// The name with which the person signs in, in the directory's spelling.
    pub login: String,
    /// Whether the directory has disabled the account, or the account has expired.
    pub is_disabled: bool,
    /// The DNs of all its groups, including nested ones. Empty if the account is disabled.
    pub groups: Vec<String>,
}

/// How to find an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EntryKey<'a> {
    /// By a name as somebody has typed it.
    Login(&'a str),
    /// By [`Entry::id`].
    Id(&'a str),
    /// By its DN, in any spelling.
    Dn(&'a str),
}

/// Why the directory gave no complete answer. The text is for operators, says what to do, and never has a password.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DirectoryError {
    /// Every question would fail: the server is down or slow, its certificate is wrong, or it refuses Ringfort's own account.
    #[error("{0}")]
    Unavailable(String),
    /// This question failed, but others may not: its answer was truncated, ambiguous or lacked an attribute.
    #[error("{0}")]
    Incomplete(String),
}

/// The result of a question to the directory.
pub type Answer<'a, T> = BoxFuture<'a, Result<T, DirectoryError>>;

/// A directory. Every call ends within a time limit, and returns either a complete answer or an error.
pub trait Directory: Send + Sync {
    /// Names the server in messages.
    fn address(&self) -> String;

    /// Checks that the server answers, accepts Ringfort's own account, and has the configured base DNs.
    fn probe(&self) -> Answer<'_, ()>;

    /// Returns the one entry with this name, if the password is its own and the account is enabled. A stranger can cause no error
    /// that depends on whether the name exists. `id_attribute` is as for [`Directory::find`].
    fn authenticate<'a>(
        &'a self,
        login: &'a str,
        password: &'a str,
        id_attribute: Option<&'a str>,
    ) -> Answer<'a, Option<Entry>>;

    /// Returns an entry if it lies below a base DN for users, and passes their filter. Its id comes from `id_attribute`, or else
    /// from the first usual one that it shows. An entry without that id is an error.
    fn find<'a>(
        &'a self,
        key: EntryKey<'a>,
        id_attribute: Option<&'a str>,
    ) -> Answer<'a, Option<Entry>>;

    /// Returns a group's DN in the directory's spelling, if such an entry lies below a base DN for groups.
    fn find_group<'a>(&'a self, dn: &'a str) -> Answer<'a, Option<String>>;

    /// Searches for the person's groups without the configured filter and base DNs. The answer has each of `groups` that lists the
    /// person or that their entry names, also through other groups where nested groups count. It may have further groups of the person.
    ///
    /// If the person `was_member`, nested groups count whatever the settings say, because those may have been changed by mistake.
    fn listing<'a>(
        &'a self,
        person: &'a Entry,
        groups: &'a [String],
        was_member: bool,
    ) -> Answer<'a, Vec<String>>;

    /// Whether a group exists and its members can be read, also in its nested groups. Otherwise [`Directory::listing`] says nothing about it.
    fn shows_members<'a>(&'a self, group: &'a str) -> Answer<'a, bool>;
}
