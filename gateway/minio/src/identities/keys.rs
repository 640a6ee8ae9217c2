//! Plans the access keys of users and service accounts.

use super::existing::Existing;
use crate::Omission;
use crate::export::ServiceAccount;
use crate::policy::{Holder, Listings, Reading, Translation};
use ringfort_catalog::{KeyNotes, KeyTerms, check_key_id, check_key_secret};
use ringfort_policy::POLICY_BYTES_MAX;
use ringfort_s3::time::parse_iso8601;

pub(super) struct PlannedKey {
    pub(super) secret: String,
    pub(super) terms: KeyTerms,
}

impl PlannedKey {
    pub(super) fn new(
        id: &str,
        secret: &str,
        terms: KeyTerms,
        existing: &Existing,
    ) -> Result<Self, String> {
        check_key_id(id)
            .and_then(|()| check_key_secret(secret))
            .map_err(|error| error.to_string())?;
        if existing.key_ids.contains(id) {
            return Err(
                "an access key with this id already exists here, and stays as it is".to_owned(),
            );
        }
        Ok(Self {
            secret: secret.to_owned(),
            terms,
        })
    }
}

/// What a service account inherits from its user.
#[derive(Clone)]
pub(super) struct Parent<'a> {
    pub(super) is_enabled: bool,
    pub(super) is_renamed: bool,
    pub(super) groups: Vec<&'a str>,
    pub(super) listings: Listings,
}

pub(super) fn service_terms(
    account: &ServiceAccount,
    parent: &Parent<'_>,
    reading: Reading,
    item: &str,
    omissions: &mut Vec<Omission>,
) -> Result<KeyTerms, String> {
    if let Some(group) = account
        .groups
        .iter()
        .flatten()
        .find(|group| !parent.groups.contains(&group.as_str()))
    {
        return Err(format!("it is in the group {group}, but its user is not"));
    }
    let written = &account.session_policy;
    if !written.is_object()
        && (!written.is_null() || account.claims["sa-policy"] == "embedded-policy")
    {
        return Err("the export lacks its policy".to_owned());
    }
    // A policy with a version but no statements allows nothing.
    let inherits =
        written["Statement"].is_null() && written["Version"].as_str().is_none_or(str::is_empty);
    let policy = (!inherits).then(|| {
        let holder = Holder::ServiceAccount(parent.listings);
        let translation = Translation::new(written, holder, reading, item, omissions);
        omissions.extend(translation.silo_note(item));
        translation.document()
    });
    if parent.is_renamed && policy.as_deref().is_some_and(uses_user_name) {
        return Err("its policy depends on its user's name, which is different here".to_owned());
    }
    let source = policy.as_ref().map(|_| written.to_string());
    let description = account
        .description
        .iter()
        .chain(&account.comment)
        .find(|it| !it.is_empty());
    let notes = KeyNotes {
        name: account.name.clone().unwrap_or_default(),
        description: description.cloned().unwrap_or_default(),
        source: source.filter(|it| it.len() <= POLICY_BYTES_MAX),
        parent: None,
    };
    Ok(KeyTerms {
        notes: Some(Box::new(notes)),
        is_inactive: !(account.status.is_enabled() && parent.is_enabled),
        expires_ms: expiry_ms(account.expiration.as_deref())?,
        policy,
        ..KeyTerms::default()
    })
}

pub(super) fn uses_user_name(document: &str) -> bool {
    document.contains("aws:username")
}

/// MinIO writes "never" as the first moment of 1970, or of the year 1.
pub(crate) fn expiry_ms(written: Option<&str>) -> Result<Option<u64>, String> {
    let Some(text) = written.filter(|text| !text.starts_with("0001-01-01")) else {
        return Ok(None);
    };
    let time_ms =
        parse_iso8601(text).ok_or_else(|| format!("its expiration {text:?} is not a date"))?;
    Ok((time_ms > 0).then_some(time_ms))
}
