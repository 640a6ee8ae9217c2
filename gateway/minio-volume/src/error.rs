//! Builds the errors that the crate's introduction lists.

use std::fmt::Display;
use std::io::{Error, ErrorKind, Result};

pub(crate) fn damaged(why: impl Display) -> Error {
    Error::new(ErrorKind::InvalidData, why.to_string())
}

pub(crate) fn ensure(is_intact: bool, why: &str) -> Result<()> {
    is_intact.then_some(()).ok_or_else(|| damaged(why))
}

pub(crate) fn unsupported<T>(what: impl Display) -> Result<T> {
    let why = format!("Ringfort cannot read {what}");
    Err(Error::new(ErrorKind::Unsupported, why))
}

/// Says where an error arose, and keeps its kind.
pub(crate) fn at(place: impl Display, error: Error) -> Error {
    Error::new(error.kind(), format!("{place}: {error}"))
}
