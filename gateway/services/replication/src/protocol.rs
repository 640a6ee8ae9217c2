//! What both ends of a link between two Ringforts agree on.

pub(crate) mod compatibility;
pub(crate) mod message;
pub(crate) mod piece;
pub(crate) mod survey;
