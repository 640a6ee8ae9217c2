//! Lets a background job pass over a damaged item, so that the items behind it do not wait for ever
//! (docs/internals/design/jobs.md).

use crate::CatalogError;
use crate::failure::OperationError;
use ringfort_coordinator::{ReadError, WriteError};
use ringfort_jobs::report;

/// An error that may come from one lost record or body. Unlike an outage, such damage does not end by itself.
pub trait MaybeDamage {
    /// Describes the damage. `None` if the error has another cause.
    fn damage(&self) -> Option<String>;
}

impl MaybeDamage for ReadError {
    fn damage(&self) -> Option<String> {
        matches!(self, Self::Corrupt(_)).then(|| self.to_string())
    }
}

impl MaybeDamage for CatalogError {
    fn damage(&self) -> Option<String> {
        let is_damage = matches!(
            self,
            Self::Read(ReadError::Corrupt(_)) | Self::Write(WriteError::Corrupt(_))
        );
        is_damage.then(|| self.to_string())
    }
}

impl MaybeDamage for OperationError {
    fn damage(&self) -> Option<String> {
        match self {
            Self::Read(error) => error.damage(),
            Self::Catalog(error) => error.damage(),
            Self::Write(error @ WriteError::Corrupt(_)) => Some(error.to_string()),
            Self::Write(_) | Self::Refused(_) | Self::BucketChanged => None,
        }
    }
}

/// Turns damage into `None`, and reports it as an error of the current job. The caller must not take the item for absent.
///
/// # Errors
/// Any other error of `result`. The next item would probably meet it too.
pub fn skip_damaged<T, E: MaybeDamage>(result: Result<T, E>) -> Result<Option<T>, E> {
    let Some(why) = result.as_ref().err().and_then(E::damage) else {
        return result.map(Some);
    };
    report::error(format_args!("skipped a damaged item: {why}"));
    Ok(None)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn damage_is_skipped_and_an_outage_is_not() {
        let skip = |error: ReadError| skip_damaged::<(), CatalogError>(Err(error.into()));
        assert_eq!(skip(ReadError::Corrupt(String::new())), Ok(None));
        assert!(skip(ReadError::NotEnoughReplicas(String::new())).is_err());
        assert!(skip(ReadError::BucketChanged).is_err());
    }
}
