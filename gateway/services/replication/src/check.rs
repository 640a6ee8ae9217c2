//! Finds out what a destination lacks.

pub(crate) mod compare;
mod confirm;
mod faults;
