//! Keeps a planned switch of a pair from changing what clients read (docs/internals/design/site.md).

mod differences;
pub(crate) mod kept;
pub(crate) mod locks;
pub(crate) mod mend;
pub(crate) mod record;
pub(crate) mod remedies;
pub(crate) mod round;
mod views;
