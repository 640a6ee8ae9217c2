//! Why a run ends early.

use std::fmt::Display;
use std::io;
use std::path::Path;

/// Why a run cannot begin or go on.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ExtractError {
    /// The same arguments will never work.
    #[error("{0}")]
    Invalid(String),
    /// Once its cause is gone, the same command continues.
    #[error("{0}")]
    Failed(String),
}

pub(crate) type Result<T, E = ExtractError> = std::result::Result<T, E>;

pub(crate) fn cannot_write(path: &Path) -> impl Fn(io::Error) -> ExtractError {
    move |error| {
        let path = path.display();
        ExtractError::Failed(format!(
            "cannot write {path}: {error}. Fix that, and repeat the command to continue"
        ))
    }
}

pub(crate) fn index_failure(error: impl Display) -> ExtractError {
    ExtractError::Failed(format!(
        "cannot use the scratch index: {error}. Make room in the --to or --scratch folder, delete any file .extract/index there, \
         and repeat the command"
    ))
}
