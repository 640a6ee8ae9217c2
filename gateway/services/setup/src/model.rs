//! What a set-up can say. A field that is `None` was left out: it stays as it is, or is reset if the set-up prunes.

use crate::bucket::BucketSetup;
use crate::values::{Document, Secret, Size};
use ringfort_admin_api::target::{MessageFormat, SaslMechanism};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// How a list of policies names one that every account has.
pub(crate) const BUILT_IN_POLICY: &str = "arn:aws:iam::aws:policy/";

/// All that an operator has set up in a store.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Setup {
    /// The compression of new buckets. Left out unless it is set, because release 0.6.0 refuses the key.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub default_compression: Option<String>,
    /// The names of the KMS keys besides the master key.
    pub kms_keys: BTreeSet<String>,
    /// The targets of event notifications.
    pub targets: BTreeMap<String, Target>,
    /// The stores that buckets can be replicated to.
    pub remotes: BTreeMap<String, Remote>,
    /// The tiers, by storage class.
    pub tiers: BTreeMap<String, Tier>,
    /// The accounts.
    pub accounts: BTreeMap<String, Account>,
}

/// All that belongs to one account.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Account {
    /// How much all its buckets may hold.
    pub quota: Option<Quota>,
    /// The limits that all its keys and sessions share.
    pub rate_limit: Option<RateLimit>,
    /// Its managed policies.
    pub policies: BTreeMap<String, ManagedPolicy>,
    /// Its groups.
    pub groups: BTreeMap<String, Identity>,
    /// Its users.
    pub users: BTreeMap<String, Identity>,
    /// Its roles.
    pub roles: BTreeMap<String, Identity>,
    /// Its access keys that belong to no user, by id.
    pub keys: BTreeMap<String, Key>,
    /// Its buckets.
    pub buckets: BTreeMap<String, BucketSetup>,
}

/// A policy that several identities can have.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct ManagedPolicy {
    /// Its default version.
    pub document: Option<Document>,
    /// A free-form description.
    pub description: Option<String>,
    /// Its place in the account's hierarchy.
    pub path: Option<String>,
    /// Keys and values.
    pub tags: Option<BTreeMap<String, String>>,
}

/// A user, a group or a role.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Identity {
    /// Its managed policies, by name.
    pub policies: Option<BTreeSet<String>>,
    /// Its own policies.
    pub inline_policies: Option<BTreeMap<String, Document>>,
    /// Its place in the account's hierarchy.
    pub path: Option<String>,
    /// Keys and values.
    pub tags: Option<BTreeMap<String, String>>,
    /// A user's groups.
    pub groups: Option<BTreeSet<String>>,
    /// The provider's groups whose people are in a group: `ldap:DN` or `oidc:VALUE`. Left out unless it is set.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub links: Option<BTreeSet<String>>,
    /// A user's access keys, by id.
    pub keys: Option<BTreeMap<String, Key>>,
    /// Who may assume a role.
    pub trust: Option<Document>,
    /// How long a role's session may last, in seconds.
    pub max_session_s: Option<u32>,
    /// A role's description.
    pub description: Option<String>,
    /// The limit that a role shares with an access key.
    pub rate_limit: Option<RateLimit>,
}

/// An access key.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Key {
    /// Its secret half.
    pub secret: Option<Secret>,
    /// What a key without a user may do: `admin`, `read-write` or `read-only`.
    pub role: Option<String>,
    /// Whether an `admin` key also has every right over the cluster. Left out unless it is set.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub operator: Option<bool>,
    /// The display name of a key without a user.
    pub name: Option<String>,
    /// The only buckets for which a key without a user is valid.
    pub buckets: Option<BTreeSet<String>>,
    /// A policy that must also allow whatever the key does.
    pub policy: Option<Document>,
    /// When it expires, in ISO 8601, or `never`.
    pub expires: Option<String>,
    /// Whether it can be used.
    pub active: Option<bool>,
    /// Its limits per second.
    pub rate_limit: Option<RateLimit>,
}

/// How much a bucket or an account may hold.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Quota {
    /// Bytes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bytes: Option<Size>,
    /// Objects.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub objects: Option<u64>,
}

/// Limits per second, for each gateway.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct RateLimit {
    /// Requests.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub requests: Option<u64>,
    /// Body bytes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bytes: Option<Size>,
    /// The id of the access key whose allowance a key or a role uses up.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub shared_with: Option<String>,
}

/// A target of event notifications. The fields are those of `ringfort target create`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Target {
    /// Where it is. A webhook's path or query may be a secret.
    pub url: Option<Secret>,
    /// Kafka's topic.
    pub topic: Option<String>,
    /// The subject in NATS.
    pub subject: Option<String>,
    /// AMQP's exchange.
    pub exchange: Option<String>,
    /// AMQP's routing key.
    pub routing_key: Option<String>,
    /// The user to log in as.
    pub user: Option<String>,
    /// That user's password.
    pub password: Option<Secret>,
    /// How Kafka checks the password.
    pub sasl_mechanism: Option<SaslMechanism>,
    /// A token for a webhook or for NATS.
    pub token: Option<Secret>,
    /// The key of a webhook's signatures.
    pub signing_secret: Option<Secret>,
    /// Further certificate authorities to trust, in PEM.
    pub ca: Option<String>,
    /// The form of its messages.
    pub format: Option<MessageFormat>,
    /// Whether it gets no test events.
    pub skip_test: Option<bool>,
    /// The accounts that may use it.
    pub accounts: Option<BTreeSet<String>>,
    /// Whether every account may.
    pub all_accounts: Option<bool>,
}

/// A store that buckets can be replicated to.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Remote {
    /// A URL without a path.
    pub endpoint: Option<String>,
    /// The region to sign for.
    pub region: Option<String>,
    /// The id of its access key.
    pub access_key: Option<String>,
    /// That key's secret.
    pub secret_key: Option<Secret>,
    /// Further certificate authorities to trust, in PEM.
    pub ca: Option<String>,
    /// The most bytes per second that each gateway sends to it.
    pub bandwidth: Option<Size>,
    /// Whether rules may replicate the deletion of versions for good.
    pub allow_version_deletes: Option<bool>,
    /// The accounts that may use it.
    pub accounts: Option<BTreeSet<String>>,
    /// Whether every account may.
    pub all_accounts: Option<bool>,
}

/// A storage class whose bodies live in another store.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Tier {
    /// A URL without a path.
    pub endpoint: Option<String>,
    /// The region to sign for.
    pub region: Option<String>,
    /// The id of its access key.
    pub access_key: Option<String>,
    /// That key's secret.
    pub secret_key: Option<Secret>,
    /// Further certificate authorities to trust, in PEM.
    pub ca: Option<String>,
    /// The bucket there.
    pub bucket: Option<String>,
    /// What the keys there begin with.
    pub prefix: Option<String>,
    /// The storage class there.
    pub storage_class: Option<String>,
    /// Whether clients must call RestoreObject before they read.
    pub requires_restore: Option<bool>,
    /// The accounts that may use it.
    pub accounts: Option<BTreeSet<String>>,
    /// Whether every account may.
    pub all_accounts: Option<bool>,
}

impl From<ringfort_catalog::Quota> for Quota {
    fn from(ringfort_catalog::Quota { objects, bytes }: ringfort_catalog::Quota) -> Self {
        let bytes = bytes.map(Size);
        Self { bytes, objects }
    }
}

impl From<Quota> for ringfort_catalog::Quota {
    fn from(Quota { bytes, objects }: Quota) -> Self {
        let bytes = bytes.map(|size| size.0);
        Self { objects, bytes }
    }
}

impl RateLimit {
    pub(crate) fn of(limit: ringfort_catalog::RateLimit, shared_with: Option<String>) -> Self {
        Self {
            requests: limit.requests,
            bytes: limit.bytes.map(Size),
            shared_with: shared_with.filter(|_| !limit.is_none()),
        }
    }

    pub(crate) fn limit(&self) -> ringfort_catalog::RateLimit {
        ringfort_catalog::RateLimit {
            requests: self.requests,
            bytes: self.bytes.map(|size| size.0),
        }
    }
}
