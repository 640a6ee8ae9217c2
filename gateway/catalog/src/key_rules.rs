//! Generates ids and secrets, and validates the fields of a new access key.

use super::Catalog;
use super::error::CatalogError;
use super::model::key::{KeyTerms, NewKey, ROOT_ACCOUNT};
use super::record::KeyRecord;
use ringfort_s3::names::BucketName;

/// The maximum length of a name or an account.
const SHOWN_BYTES_MAX: usize = 256;

/// 32 characters: five bits each.
const ID_ALPHABET: &[u8] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZ234567";
/// 64 characters: six bits each. None needs escaping in a shell, a URL or a file.
const SECRET_ALPHABET: &[u8] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";

impl Catalog {
    /// Generates a secret key.
    pub fn draw_secret(&self) -> String {
        let mut random = [0; 40];
        self.coordinator.environment().fill(&mut random);
        draw(&random, SECRET_ALPHABET)
    }

    pub(super) fn new_key(
        &self,
        spec: NewKey,
        terms: &KeyTerms,
    ) -> Result<KeyRecord, CatalogError> {
        let environment = self.coordinator.environment();
        let mut random = [0; 64];
        environment.fill(&mut random);
        let id = spec
            .id
            .unwrap_or_else(|| format!("RF{}", draw(&random[..18], ID_ALPHABET)));
        let secret = spec
            .secret
            .unwrap_or_else(|| draw(&random[18..58], SECRET_ALPHABET));
        check_id(&id)?;
        check_secret(&secret)?;
        check_buckets(spec.buckets.as_deref())?;
        check_shown("a name", &spec.name)?;
        if let Some(owner) = &spec.owner {
            check_owner(owner)?;
        }
        Ok(KeyRecord {
            id,
            secret,
            name: spec.name,
            owner: spec.owner.unwrap_or_else(|| ROOT_ACCOUNT.to_owned()),
            role: spec.role,
            buckets: spec.buckets,
            created_ms: environment.now_ms(),
            extensions: terms.to_extensions(),
        })
    }
}

/// Generates an id for a user, a group or a policy.
pub(super) fn draw_id(random: &[u8]) -> String {
    draw(random, ID_ALPHABET)
}

/// One character per random byte. The alphabet's length divides 256, so all characters are equally likely.
fn draw(random: &[u8], alphabet: &[u8]) -> String {
    random
        .iter()
        .map(|byte| char::from(alphabet[usize::from(*byte) % alphabet.len()]))
        .collect()
}

/// Checks the form of an access key id.
pub fn check_id(id: &str) -> Result<(), CatalogError> {
    let is_good = (3..=128).contains(&id.len())
        && id
            .chars()
            .all(|c| c.is_ascii_alphanumeric() || "-_.@+".contains(c));
    if is_good {
        return Ok(());
    }
    Err(CatalogError::Invalid(
        "an access key id must have 3 to 128 letters, digits or characters of -_.@+".to_owned(),
    ))
}

/// Checks the form of a secret key.
pub fn check_secret(secret: &str) -> Result<(), CatalogError> {
    if (8..=128).contains(&secret.len()) && !secret.contains(char::is_control) {
        return Ok(());
    }
    Err(CatalogError::Invalid(
        "a secret key must have 8 to 128 bytes and no control characters".to_owned(),
    ))
}

/// The buckets need not exist yet, but an invalid name would make the key useless.
fn check_buckets(names: Option<&[String]>) -> Result<(), CatalogError> {
    let wrong = names
        .unwrap_or_default()
        .iter()
        .find(|name| BucketName::parse(name).is_err());
    match wrong {
        None => Ok(()),
        Some(name) => Err(CatalogError::Invalid(format!(
            "{name:?} is not a bucket name that S3 allows"
        ))),
    }
}

/// An account's name is compared, shown in documents and matched against a header, so it must not be blank.
///
/// # Errors
/// `Invalid`, with the rule.
pub fn check_owner(owner: &str) -> Result<(), CatalogError> {
    if owner.trim().is_empty() {
        return Err(CatalogError::Invalid("an account needs a name".to_owned()));
    }
    check_shown("an account", owner)
}

/// Checks text that is shown to people and in documents.
///
/// # Errors
/// `Invalid`, with the rule.
pub fn check_shown(what: &str, text: &str) -> Result<(), CatalogError> {
    if text.len() <= SHOWN_BYTES_MAX && !text.chars().any(char::is_control) {
        return Ok(());
    }
    Err(CatalogError::Invalid(format!(
        "{what} must have at most {SHOWN_BYTES_MAX} bytes and no control characters"
    )))
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;

    #[test]
    fn drawn_keys_have_legal_forms() {
        let id = format!("RF{}", draw(&[255; 18], ID_ALPHABET));
        assert_eq!(id.len(), 20);
        check_id(&id).unwrap();
        check_secret(&draw(&[7; 40], SECRET_ALPHABET)).unwrap();
        assert_eq!(
            (256 % ID_ALPHABET.len(), 256 % SECRET_ALPHABET.len()),
            (0, 0)
        );
    }

    #[test]
    fn a_key_is_for_buckets_that_there_can_be() {
        check_buckets(None).unwrap();
        let check = |names: &[&str]| {
            let names: Vec<String> = names.iter().map(|name| (*name).to_owned()).collect();
            check_buckets(Some(&names))
        };
        check(&["not-made-yet", "b.2"]).unwrap();
        for wrong in ["", "Has Spaces", "ab", "UPPER", "bucket/key", "s3://bucket"] {
            assert!(check(&["good-one", wrong]).is_err(), "{wrong:?}");
        }
    }

    #[test]
    fn an_account_is_something_that_can_be_shown() {
        check_owner("alice").unwrap();
        check_shown("a name", "").unwrap();
        let longest = "a".repeat(SHOWN_BYTES_MAX);
        check_owner(&longest).unwrap();
        for wrong in [
            "",
            " ",
            "a\n",
            "\u{1b}[31m",
            "a\u{0}",
            &format!("{longest}a"),
        ] {
            assert!(check_owner(wrong).is_err(), "{wrong:?}");
        }
    }
}
