//! What is known about a request beyond who asks for what: the values of condition keys.

use crate::names::{CLAIM_PREFIX, HAS_CLAIMS_KEY};
use std::collections::HashMap;

/// Condition keys that are followed by the key of an object tag.
const OF_OBJECT_TAGS: [&str; 2] = ["s3:existingobjecttag/", "s3:requestobjecttag/"];

/// A condition key in lookup form. It is case-insensitive, but an object's tag key is not: `Team` and `team` differ.
pub(crate) fn folded(key: &str) -> String {
    let lower = key.to_ascii_lowercase();
    let mut prefixes = OF_OBJECT_TAGS.iter();
    match prefixes.find(|prefix| lower.starts_with(**prefix)) {
        Some(prefix) => format!("{prefix}{}", &key[prefix.len()..]),
        None => lower,
    }
}

/// Values by condition key. Keys are case-insensitive, except for the keys of object tags.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Context {
    values: HashMap<String, Vec<String>>,
    /// Other spellings, by key and value.
    spellings: HashMap<String, HashMap<String, Vec<String>>>,
    /// Prefixes of the keys whose conditions count in the requester's favour.
    waived: &'static [&'static str],
    /// Keys that have a value, but nobody knows which. In lower case.
    unknown: Vec<&'static str>,
    /// Whether the requester has signed in with a token.
    has_token: bool,
}

impl Context {
    /// Adds a value.
    pub fn add(&mut self, key: &str, value: impl Into<String>) {
        let values = self.values.entry(folded(key)).or_default();
        values.push(value.into());
    }

    /// Adds an identity provider, named by its URL without the scheme, and the claims of its token. Some issuers end in a slash,
    /// which AWS keeps in the key, so each claim gets both spellings.
    pub fn add_claims(&mut self, provider: &str, claims: &[(String, String)]) {
        self.add("aws:FederatedProvider", provider);
        for (name, value) in claims {
            self.add(&format!("{provider}:{name}"), value);
            self.add(&format!("{provider}/:{name}"), value);
        }
    }

    /// Adds the claims of the token with which the requester has signed in, as `jwt:NAME`. A provider may omit any claim, so one
    /// that is missing here is [unknown](Self::mark_unknown), and not absent.
    pub fn add_token<'a>(&mut self, claims: impl Iterator<Item = (&'a str, &'a [String])>) {
        self.has_token = true;
        self.add(HAS_CLAIMS_KEY, "true");
        for (name, values) in claims {
            let known = self.values.entry(format!("{CLAIM_PREFIX}{name}"));
            known.or_default().extend_from_slice(values);
        }
    }

    /// Adds a value that a policy may also spell in these ways.
    pub fn add_spelled(&mut self, key: &str, value: impl Into<String>, spellings: Vec<String>) {
        let value = value.into();
        self.spellings
            .entry(folded(key))
            .or_default()
            .insert(value.clone(), spellings);
        self.add(key, value);
    }

    /// Makes conditions on keys with these lower-case prefixes hold in an `Allow` and fail in a `Deny`. This is for requests
    /// that change nothing, and whose values are no longer known.
    pub fn waive(&mut self, prefixes: &'static [&'static str]) {
        self.waived = prefixes;
    }

    pub(crate) fn is_waived(&self, key: &str) -> bool {
        self.waived.iter().any(|prefix| key.starts_with(prefix))
    }

    /// Says that the request has a value for these lower-case keys, but that it could be any. Whatever depends on one of them
    /// fails in an `Allow` and holds in a `Deny`, so the request gets no more than it would with its true value.
    pub fn mark_unknown(&mut self, keys: &[&'static str]) {
        self.unknown.extend(keys);
    }

    pub(crate) fn is_unknown(&self, key: &str) -> bool {
        self.unknown.contains(&key) || self.is_claim(key) && !self.values.contains_key(key)
    }

    /// Whether a variable with this key could stand for any text. So could a claim that lists no value, or several.
    pub(crate) fn is_unknown_variable(&self, key: &str) -> bool {
        self.is_unknown(key) || self.is_claim(key) && self.get(key).len() != 1
    }

    fn is_claim(&self, key: &str) -> bool {
        self.has_token && key.starts_with(CLAIM_PREFIX)
    }

    pub(crate) fn spellings(&self, key: &str, value: &str) -> &[String] {
        let found = self.spellings.get(key).and_then(|all| all.get(value));
        found.map_or(&[], Vec::as_slice)
    }

    /// Removes all values of a key.
    pub fn remove(&mut self, key: &str) {
        let key = folded(key);
        self.values.remove(&key);
        self.unknown.retain(|it| *it != key);
    }

    /// This context with one more value.
    #[must_use]
    pub fn with(mut self, key: &str, value: impl Into<String>) -> Self {
        self.add(key, value);
        self
    }

    /// The values of a key, given in lower case except for an object's tag key; empty if the request does not have it.
    pub fn get(&self, key: &str) -> &[String] {
        self.values.get(key).map_or(&[], Vec::as_slice)
    }
}
