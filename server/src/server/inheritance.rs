//! What a store under MinIO's command line takes from MinIO's settings at its first start, and what it must ask about.

use super::ServerArgs;
use super::manifest;
use super::redundancy::{ErasureSet, Survival};
use crate::failure::Failure;
use crate::input::ranges;
use crate::settings::minio_variables::MinioVariables;
use ringfort_admin_api::figures::parse_span;
use ringfort_gateway::config::StaleUploads;
use ringfort_minio::settings::Class;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

/// A part of `server.json`. A store of an earlier release has none, so it begins neither to remove uploads nor to refuse starts.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Inheritance {
    /// The settings that MinIO had stored, under their variables' names.
    stored: BTreeMap<String, String>,
    /// The variables whose loss the operator has accepted.
    accepted: Vec<String>,
}

#[cfg(test)]
ringfort_pins::pin_json!(Inheritance);

impl Inheritance {
    /// Of a store that has not served yet.
    pub(super) fn new(stored: BTreeMap<String, String>) -> Self {
        let accepted = Vec::new();
        Self { stored, accepted }
    }

    /// The settings that MinIO had stored. Each counts only where nothing else is set.
    pub(super) fn stored(&self) -> MinioVariables {
        MinioVariables::from(self.stored.clone())
    }

    /// The parity of MinIO's standard storage class, if a setting chooses it.
    pub(super) fn parity(&self, variables: &mut MinioVariables) -> Result<Option<usize>, Failure> {
        const NAME: &str = "MINIO_STORAGE_CLASS_STANDARD";
        let parse = |text: String| {
            let parity = text.strip_prefix("EC:").and_then(|it| it.parse().ok());
            parity.ok_or_else(|| {
                Failure::usage(format!("{NAME} is `{text}`: write a parity such as EC:2"))
            })
        };
        self.take(NAME, variables).map(parse).transpose()
    }

    /// When the store aborts uploads.
    pub(super) fn stale_uploads(
        &self,
        variables: &mut MinioVariables,
    ) -> Result<StaleUploads, Failure> {
        let mut span = |name: &str, default_h| match self.take(name, variables) {
            None => Ok(Duration::from_hours(default_h)),
            Some(text) => parse_span(&text)
                .filter(|it| it.as_secs() > 0)
                .ok_or_else(|| {
                    Failure::usage(format!(
                        "{name} is `{text}`: write a duration of at least 1s, such as {default_h}h"
                    ))
                }),
        };
        Ok(StaleUploads {
            expiry: span("MINIO_API_STALE_UPLOADS_EXPIRY", 24)?,
            every: span("MINIO_API_STALE_UPLOADS_CLEANUP_INTERVAL", 6)?,
        })
    }

    /// As in MinIO, a variable wins over the stored setting.
    fn take(&self, name: &str, variables: &mut MinioVariables) -> Option<String> {
        variables
            .take(name)
            .or_else(|| self.stored.get(name).cloned())
    }

    /// Describes the `unused` variables that need consent, and counts them as accepted. Unknown ones count only for a store that
    /// `is_new`: an application's new variable in a shared file must not stop one that serves.
    pub(super) fn losses(&mut self, unused: &MinioVariables, is_new: bool) -> Vec<String> {
        let mut losses = Vec::new();
        for (name, class, effect) in unused.classified() {
            let is_loss =
                matches!(class, Class::Protective(_)) || is_new && class == Class::Unknown;
            if is_loss && !self.accepted.iter().any(|it| it == name) {
                losses.push(format!("{name} has no effect here: {effect}"));
                self.accepted.push(name.to_owned());
            }
        }
        losses
    }
}

/// Gives a new, empty store in the `folders` the code that MinIO would choose there. Returns how it falls short of MinIO.
pub(super) fn shape_empty_store(
    folders: &[PathBuf],
    parity: Option<usize>,
    args: &mut ServerArgs,
) -> Result<Option<String>, Failure> {
    // In MinIO, each argument with a range is a pool of its own.
    let pool = args.data.first().map(|it| ranges::expand(it).len());
    let drives = pool.filter(|it| (2..folders.len()).contains(it));
    let set = ErasureSet::new(drives.unwrap_or(folders.len()), parity);
    set.imitate(folders.len(), args);
    manifest::check(folders, args)?;
    Ok(set.shortfall(Survival::planned(folders.len(), args)?))
}

#[allow(clippy::unwrap_used, reason = "test code")]
#[cfg(test)]
mod tests {
    use super::*;

    fn variables(lines: &str) -> MinioVariables {
        MinioVariables::of_lines(lines).unwrap()
    }

    #[test]
    fn a_protection_needs_consent_once_and_an_unknown_variable_only_at_first() {
        let mut store = Inheritance::default();
        let first = variables(
            "MINIO_API_ROOT_ACCESS=false\nMINIO_RIDDLE=off\nMINIO_UPDATE=off\nMINIO_WORM=no",
        );
        assert_eq!(store.losses(&first, true).len(), 2);
        assert_eq!(store.accepted, ["MINIO_API_ROOT_ACCESS", "MINIO_RIDDLE"]);
        let later =
            variables("MINIO_API_ROOT_ACCESS=off\nMINIO_OTHER=1\nMINIO_POLICY_PLUGIN_URL=http://a");
        let losses = store.losses(&later, false);
        assert!(
            matches!(&losses[..], [only] if only.contains("PLUGIN_URL")),
            "{losses:?}"
        );
    }

    #[test]
    fn a_variable_wins_over_the_stored_expiry_and_nonsense_is_refused() {
        const NAME: &str = "MINIO_API_STALE_UPLOADS_EXPIRY";
        let mut store = Inheritance::default();
        let hours = |store: &Inheritance, value: &str| {
            let stale = store.stale_uploads(&mut variables(&format!("{NAME}={value}")));
            stale.ok().map(|it| it.expiry.as_secs() / 3_600)
        };
        assert_eq!(hours(&store, ""), Some(24));
        store.stored.insert(NAME.to_owned(), "72h0m0s".to_owned());
        let found = ["", "87600h", "0", "soon"].map(|it| hours(&store, it));
        assert_eq!(found, [Some(72), Some(87_600), None, None]);
    }
}
