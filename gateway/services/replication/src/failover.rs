//! Switches a bucket between two sites (docs/internals/design/site.md).
//!
//! A role changes in two ways only: by this site's operator, or by the authenticated answer of a destination that this site has asked
//! itself. Whatever another site pushes is a hint to ask.

mod commands;
mod decide;
mod exchange;
mod handover;
mod job;
mod record;
pub(crate) mod refusal;
mod unsent;
