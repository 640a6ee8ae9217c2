//! A link, its remote and its records, and the work on one key, whichever store is the destination.

pub(crate) mod body;
pub(crate) mod check_record;
pub(crate) mod gate;
pub(crate) mod key;
pub(crate) mod line;
pub(crate) mod mode;
mod open;
pub(crate) mod reason;
pub(crate) mod record;
pub(crate) mod remotes;
mod window;
mod writers;

pub(crate) use open::Link;
