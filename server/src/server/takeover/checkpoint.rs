//! Saves a survey as it goes, so that a takeover ends even if a supervisor keeps killing its process.
//!
//! The files only save time. A start ignores one that it cannot read, or that another release or another state of the volume has left.

use super::survey::Survey;
use ringfort_control::file::{self, Secrecy};
use ringfort_types::extensions::encode;
use serde::Serialize;
use std::path::{Path, PathBuf};
use twox_hash::XxHash64;

/// The survey before the copy or before serving.
pub(super) const FIRST: &str = "takeover-first-survey";
/// The survey after the copy.
pub(super) const LAST: &str = "takeover-last-survey";

/// The file of one survey. Every call blocks.
pub(super) struct Checkpoint {
    path: PathBuf,
    conditions: u64,
}

impl Checkpoint {
    /// Only a start with the same `conditions` continues what this one saves.
    pub(super) fn new(path: PathBuf, conditions: &impl Serialize) -> Self {
        let conditions = encode(&(env!("CARGO_PKG_VERSION"), conditions));
        Self {
            path,
            conditions: XxHash64::oneshot(0, &conditions),
        }
    }

    pub(super) fn load(&self) -> Option<Survey> {
        let bytes = file::read(&self.path).ok()??;
        let (seal, survey) = bytes.split_first_chunk()?;
        postcard::from_bytes(Some(survey).filter(|it| self.seal(it) == *seal)?).ok()
    }

    pub(super) fn save(&self, survey: &Survey) {
        let survey = encode(survey);
        let bytes = [&self.seal(&survey), survey.as_slice()].concat();
        if let Err(error) = file::write_durably(&self.path, &bytes, Secrecy::Secret) {
            tracing::warn!(%error, "cannot save how far MinIO's volume has been read");
        }
    }

    fn seal(&self, survey: &[u8]) -> [u8; 8] {
        XxHash64::oneshot(self.conditions, survey).to_le_bytes()
    }
}

/// Makes the next start read the whole volume again. Blocks.
pub(super) fn forget(home: &Path) {
    for name in [FIRST, LAST] {
        if let Err(error) = file::remove(&home.join(name)) {
            tracing::warn!(%error, "cannot delete a survey of MinIO's volume");
        }
    }
}

#[allow(clippy::unwrap_used, clippy::disallowed_methods, reason = "test code")]
#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_survey_goes_on_only_under_the_same_conditions() {
        let home = tempfile::tempdir().unwrap();
        let under = |conditions: u8| Checkpoint::new(home.path().join(FIRST), &conditions);
        under(1).save(&Survey::default());
        assert!(under(1).load().is_some() && under(2).load().is_none());
        forget(home.path());
        assert!(under(1).load().is_none());
    }
}
