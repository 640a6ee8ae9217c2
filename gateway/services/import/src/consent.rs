//! What the operator has allowed one pass to do.
//!
//! A refusal names a code, which is a hash of what was refused. So consent lapses if that changes meanwhile. A code of deletions
//! also carries their number, because the source's clients go on deleting.

use crate::ImportError;
use crate::job::Job;
use derive_more::Display;
use parking_lot::Mutex;
use ringfort_admin_api::import::{ImportConsent, ImportItem, ImportSeverity};
use ringfort_types::extensions::{Extension, Extensions, encode};
use ringfort_types::form::ExtensionTag;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// In the job's record: the revision of the pass's report, and its consent.
const CONSENT: Extension<(u64, Consent)> = Extension::new(ExtensionTag::optional(60));
/// In the job's record: the revision of the report of the pass that may leave hidden keys behind.
const HIDDEN_KEYS: Extension<u64> = Extension::new(ExtensionTag::optional(61));
/// What fits into the record, of each kind.
const CODES_MAX: usize = 256;
const CODE_DIGITS: usize = 16;
/// The low bits of a code that carries a number.
const COUNT_MASK: u64 = (1 << 36) - 1;

#[cfg(test)]
ringfort_pins::pin!("import-consent", extensions: [CONSENT, HIDDEN_KEYS]);

/// Stands for one refusal.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, Display)]
#[display("{_0:0CODE_DIGITS$x}")]
pub(crate) struct ConsentCode(u64);

impl ConsentCode {
    /// The code of a refusal that is also about `more`.
    pub(crate) fn with(self, more: &impl Serialize) -> Self {
        Self(twox_hash::XxHash64::oneshot(self.0, &encode(more)))
    }

    /// The code of a refusal that is also about a number, which [`Self::count`] reads back.
    pub(crate) fn with_count(self, count: u64) -> Self {
        Self((self.with(&count).0 & !COUNT_MASK) | (count & COUNT_MASK))
    }

    pub(crate) const fn count(self) -> u64 {
        self.0 & COUNT_MASK
    }
}

/// Its layout is on disk.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Consent {
    pub(crate) deletions: Vec<ConsentCode>,
    pub(crate) public: Vec<ConsentCode>,
    /// Has an extension of its own.
    #[serde(skip)]
    pub(crate) allows_hidden_keys: bool,
}

impl Consent {
    pub(crate) fn parse(given: &ImportConsent) -> Result<Self, ImportError> {
        Ok(Self {
            deletions: parse_codes("--allow-deletions", &given.deletions)?,
            public: parse_codes("--allow-public", &given.public)?,
            allows_hidden_keys: given.allows_hidden_keys,
        })
    }

    /// The consent for the job's current pass. The record may still hold that of an earlier pass.
    pub(crate) fn load(job: &Job, extensions: &Extensions) -> Self {
        let codes = match extensions.get(CONSENT) {
            Ok(Some((report, consent))) if report == job.pass.report => consent,
            // A consent that is missing, outdated or unreadable allows nothing, so the report asks the operator again.
            Ok(_) | Err(_) => Self::default(),
        };
        let allowed = extensions.get(HIDDEN_KEYS);
        Self {
            allows_hidden_keys: allowed.is_ok_and(|it| it == Some(job.pass.report)),
            ..codes
        }
    }

    pub(crate) fn store(&self, job: &Job, extensions: &mut Extensions) {
        let stored = (*self != Self::default()).then(|| (job.pass.report, self.clone()));
        extensions.set(CONSENT, stored.as_ref());
        extensions.set(
            HIDDEN_KEYS,
            self.allows_hidden_keys.then_some(&job.pass.report),
        );
    }
}

/// The hashes of the items that a pass over a volume has reported, each with its severity.
#[derive(Default)]
pub(crate) struct Reported(Mutex<BTreeMap<u64, ImportSeverity>>);

impl Reported {
    /// Returns whether the item is new.
    pub(crate) fn insert(&self, item: &ImportItem) -> bool {
        let hash = ConsentCode::default().with(item).0;
        self.0.lock().insert(hash, item.severity).is_none()
    }

    /// The `given` codes with the one for all skipped and failed items. `None` if there are no such items, or that code is given.
    pub(crate) fn missing_consent(&self, source: &str, given: &str) -> Option<String> {
        let items = self.0.lock();
        let losses = Vec::from_iter(items.iter().filter(|it| *it.1 != ImportSeverity::Note));
        let code = ConsentCode::default().with(&(source, &losses)).to_string();
        let is_missing = !losses.is_empty() && !given.split(',').any(|it| it.trim() == code);
        is_missing.then(|| format!("{given},{code}").trim_matches(',').to_owned())
    }
}

fn parse_codes(flag: &str, codes: &[String]) -> Result<Vec<ConsentCode>, ImportError> {
    if codes.len() > CODES_MAX {
        return Err(ImportError::Invalid(format!(
            "{flag} takes at most {CODES_MAX} codes: import the buckets in steps, with --bucket"
        )));
    }
    let parse = |text: &String| match u64::from_str_radix(text, 16) {
        Ok(code) if text.len() == CODE_DIGITS => Ok(ConsentCode(code)),
        _ => Err(ImportError::Invalid(format!(
            "{flag} takes a code of {CODE_DIGITS} characters: copy it from `ringfort import report`"
        ))),
    };
    codes.iter().map(parse).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn consent_is_stored_for_one_pass() {
        let given = |code: &str| ImportConsent {
            deletions: vec![code.to_owned()],
            public: vec![ConsentCode(2).to_string()],
            allows_hidden_keys: true,
        };
        assert!(Consent::parse(&given("bucket")).is_err());
        let consent = Consent::parse(&given("000000000000012c")).unwrap();
        let (mut job, mut extensions) = (Job::default(), Extensions::new());
        job.pass.report = 7;
        consent.store(&job, &mut extensions);
        assert_eq!(
            *extensions,
            [(60, vec![7, 1, 0xac, 2, 1, 2]), (61, vec![7])]
        );
        assert_eq!(Consent::load(&job, &extensions), consent);
        job.pass.report = 8;
        assert_eq!(Consent::load(&job, &extensions), Consent::default());
    }
}
