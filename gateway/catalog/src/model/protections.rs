//! The settings that protect a whole store, and the rules by which a process's own settings meet the stored ones.

use super::compression::Compression;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// Settings by the names of their flags. A setting that is absent was never stated, and one with the value [`Self::OFF`] was
/// turned off on purpose. No value is a secret.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Protections(pub BTreeMap<String, String>);

/// A provider of people, as the protections know it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProviderSettings {
    /// The setting that turns the provider on.
    pub switch: &'static str,
    /// The beginning of its other settings.
    prefix: &'static str,
}

impl ProviderSettings {
    /// An LDAP directory.
    pub const LDAP: Self = Self {
        switch: "ldap-url",
        prefix: "ldap-",
    };
    /// An OpenID Connect provider.
    pub const OPENID: Self = Self {
        switch: "oidc-people-issuer",
        prefix: "oidc-",
    };
    /// Both.
    pub const ALL: [Self; 2] = [Self::LDAP, Self::OPENID];
}

impl Protections {
    /// The value that turns a setting off.
    pub const OFF: &str = "none";
    /// The encryption of new objects for which neither the request nor the bucket names any.
    pub const DEFAULT_ENCRYPTION: &str = "default-encryption";
    /// No setting, but a note of the default encryption that was taken from the paired site.
    pub(crate) const COPIED_ENCRYPTION: &str = "copied-encryption";
    /// The compression of new buckets. Operators can also change it while the store runs.
    pub const DEFAULT_COMPRESSION: &str = "default-compression";
    /// The region in signatures.
    pub const REGION: &str = "region";
    /// The account in which people become users.
    pub const PEOPLE_ACCOUNT: &str = "people-account";
    /// The attribute with the permanent ids of a directory's people. Unless a start states it, the store learns it from them.
    pub const LDAP_ID_ATTRIBUTE: &str = "ldap-id-attribute";

    /// The value of a setting, unless it is absent or off.
    pub fn get(&self, name: &str) -> Option<&str> {
        let value = self.0.get(name)?;
        (value != Self::OFF).then_some(value)
    }

    /// States a setting.
    pub fn set(&mut self, name: &str, value: &str) {
        self.0.insert(name.to_owned(), value.to_owned());
    }

    /// The compression of new buckets, unless it is off.
    pub fn default_compression(&self) -> Option<Compression> {
        self.get(Self::DEFAULT_COMPRESSION)?.parse().ok()
    }

    /// States the compression of new buckets.
    pub fn set_default_compression(&mut self, setting: Compression) {
        match setting {
            Compression::Off => self.set(Self::DEFAULT_COMPRESSION, Self::OFF),
            on => self.set(Self::DEFAULT_COMPRESSION, &on.to_string()),
        }
    }

    /// The settings that are on, with their values.
    pub fn in_force(&self) -> impl Iterator<Item = (&str, &str)> {
        let names = self.0.keys().filter(|it| *it != Self::COPIED_ENCRYPTION);
        names.filter_map(|name| Some((name.as_str(), self.get(name)?)))
    }

    /// What a start that states `given` changes in these stored settings. What it leaves out stays, unless it turns the whole
    /// provider off.
    pub(crate) fn changes_by(&self, given: &Self) -> Self {
        let mut changes = given.clone();
        for provider in ProviderSettings::ALL {
            if given.0.contains_key(provider.switch) && given.get(provider.switch).is_none() {
                let names = self.0.keys().filter(|it| it.starts_with(provider.prefix));
                names.for_each(|name| changes.set(name, Self::OFF));
            }
        }
        let is_change =
            |name: &String, value: &mut String| self.get(name).unwrap_or(Self::OFF) != value;
        changes.0.retain(is_change);
        changes
    }

    /// Those of `given` that these stored settings say nothing about.
    pub(crate) fn gaps_filled_by(&self, given: &Self) -> Self {
        let mut changes = self.changes_by(given);
        changes.0.retain(|name, _| !self.0.contains_key(name));
        changes
    }

    /// A stored setting of this provider that `given` does not state. Its default could give people more than the store means to.
    pub(crate) fn missing_from(&self, given: &Self, provider: ProviderSettings) -> Option<&str> {
        self.get(provider.switch)?;
        let is_its =
            |name: &&str| name.starts_with(provider.prefix) || *name == Self::PEOPLE_ACCOUNT;
        let names = self.in_force().map(|(name, _)| name).filter(is_its);
        let mut missing = std::iter::once(provider.switch).chain(names);
        // Every process takes the id's attribute from the record.
        missing.find(|name| !given.0.contains_key(*name) && *name != Self::LDAP_ID_ATTRIBUTE)
    }

    /// The settings in which these may protect less than those of the `leader` of a pair: its default encryption, and those of a
    /// provider that both sites use. Each site may ask another server of one directory, and only a leader learns the id's attribute.
    pub fn lacking_from<'a>(&'a self, leader: &'a Self) -> BTreeSet<&'a str> {
        let mut shared = ProviderSettings::ALL.to_vec();
        shared.retain(|it| self.get(it.switch).and(leader.get(it.switch)).is_some());
        let counts = |name: &str| match name {
            Self::DEFAULT_ENCRYPTION => leader.get(name).is_some(),
            Self::PEOPLE_ACCOUNT => !shared.is_empty(),
            Self::LDAP_ID_ATTRIBUTE | "ldap-url" => false,
            _ => shared.iter().any(|it| name.starts_with(it.prefix)),
        };
        let names = self.0.keys().chain(leader.0.keys()).map(String::as_str);
        let differing = names.filter(|it| counts(it) && self.get(it) != leader.get(it));
        differing.collect()
    }

    /// Why a process with the settings `given` does not act as these stored ones say, and what helps. `region` is the one that it
    /// uses. A process without S3 needs no provider.
    pub(crate) fn conflict(&self, given: &Self, region: &str, serves_s3: bool) -> Option<String> {
        let mut own = given.clone();
        own.set(Self::REGION, region);
        // Each gateway may ask another server of one directory, so only the presence of a provider is compared.
        let switches = ProviderSettings::ALL.map(|it| it.switch);
        let differs = |name: &&str| match switches.contains(name) {
            true => own.get(name).is_some() != self.get(name).is_some(),
            false => own.get(name) != self.get(name),
        };
        let compared = [Self::DEFAULT_ENCRYPTION, Self::REGION, Self::PEOPLE_ACCOUNT];
        for name in compared.into_iter().chain(switches).filter(differs) {
            if let (Some(own), Some(stored)) = (own.0.get(name), self.0.get(name)) {
                return Some(format!(
                    "It runs with --{name} {own}, but a later start has recorded {stored}. Restart it with the right value: the \
                     store follows the last start that states one"
                ));
            }
        }

        let is_needed = |it: &ProviderSettings| serves_s3 || given.get(it.switch).is_some();
        let mut providers = ProviderSettings::ALL.into_iter().filter(is_needed);
        let (provider, name) =
            providers.find_map(|it| Some((it, self.missing_from(given, it)?)))?;
        Some(format!(
            "It lacks --{name}, which the store has recorded, so it signs nobody in through that provider. Restart it with all \
             the provider's settings that `ringfort status` shows. If the provider is gone for good, restart it once with --{} none",
            provider.switch
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(text: &str) -> Protections {
        let pairs = text.split_whitespace().filter_map(|it| it.split_once('='));
        Protections(
            pairs
                .map(|(name, value)| (name.into(), value.into()))
                .collect(),
        )
    }

    #[test]
    fn a_start_changes_only_what_it_states() {
        let stored = "default-encryption=AES256 ldap-url=a ldap-keys-last=1h people-account=staff";
        for (given, changes) in [
            ("", ""),
            ("default-encryption=AES256 ldap-url=a", ""),
            (
                "region=eu default-encryption=aws:kms:a",
                "region=eu default-encryption=aws:kms:a",
            ),
            ("default-encryption=none", "default-encryption=none"),
            ("oidc-people-issuer=none ldap-nested-groups=none", ""),
            ("ldap-url=none", "ldap-url=none ldap-keys-last=none"),
        ] {
            assert_eq!(of(stored).changes_by(&of(given)), of(changes), "{given}");
        }
    }

    #[test]
    fn a_running_process_does_not_undo_a_later_start() {
        let given = of("default-encryption=AES256 region=eu");
        assert_eq!(of("").gaps_filled_by(&given), given);
        let later = of("default-encryption=none region=us");
        assert_eq!(later.gaps_filled_by(&given), of(""));
    }

    #[test]
    fn a_provider_needs_each_of_its_stored_settings() {
        let stored = of(
            "ldap-url=a ldap-keys-last=1h ldap-nested-groups=none people-account=staff ldap-id-attribute=uid",
        );
        for (given, missing) in [
            ("", Some("ldap-url")),
            ("ldap-url=b", Some("ldap-keys-last")),
            ("ldap-url=b ldap-keys-last=2h", Some("people-account")),
            ("ldap-url=b ldap-keys-last=2h people-account=staff", None),
        ] {
            let found = stored.missing_from(&of(given), ProviderSettings::LDAP);
            assert_eq!(found, missing, "{given}");
        }
        assert_eq!(stored.missing_from(&of(""), ProviderSettings::OPENID), None);
    }

    #[test]
    fn a_follower_lacks_only_what_a_promotion_would_weaken() {
        for (leader, follower, lacking) in [
            ("default-encryption=AES256", "", "default-encryption"),
            ("", "default-encryption=AES256", ""),
            ("ldap-url=a ldap-keys-last=1h region=eu", "", ""),
            ("ldap-url=a ldap-id-attribute=uid", "ldap-url=b", ""),
            (
                "ldap-url=a ldap-keys-last=1h",
                "ldap-url=b",
                "ldap-keys-last",
            ),
            (
                "ldap-url=a",
                "ldap-url=a people-account=b",
                "people-account",
            ),
        ] {
            let (own, other) = (of(follower), of(leader));
            let found = String::from_iter(own.lacking_from(&other));
            assert_eq!(found, lacking, "{leader} and {follower}");
        }
    }

    #[test]
    fn a_conflict_names_the_setting() {
        let stored = of("default-encryption=AES256 region=eu ldap-url=a");
        for (given, region, serves_s3, named) in [
            ("ldap-url=b", "eu", true, None),
            ("", "eu", false, None),
            ("", "eu", true, Some("lacks --ldap-url")),
            ("ldap-url=none", "eu", true, Some("--ldap-url none")),
            ("", "us", false, Some("--region us")),
            (
                "default-encryption=none",
                "eu",
                false,
                Some("has recorded AES256"),
            ),
        ] {
            let conflict = stored.conflict(&of(given), region, serves_s3);
            assert_eq!(conflict.is_some(), named.is_some(), "{given}: {conflict:?}");
            assert!(
                conflict
                    .zip(named)
                    .is_none_or(|(why, named)| why.contains(named))
            );
        }
        assert_eq!(of("").conflict(&of("ldap-url=none"), "eu", true), None);
    }
}
