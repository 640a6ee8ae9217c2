//! Finds out what a destination lacks.

pub(crate) mod compare;
pub(crate) mod confirm;
pub(crate) mod faults;
