//! A link, its remote, and the work on one key, whichever store is the destination.

pub(crate) mod body;
pub(crate) mod key;
pub(crate) mod mode;
mod open;
pub(crate) mod reason;
pub(crate) mod remotes;
mod senders;
mod writers;

pub(crate) use open::Link;
