//! The messages that create and list access keys.

use crate::endpoints;
use crate::message::Deleted;
use crate::rate_limit::RateLimitInfo;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

endpoints! {
    /// Lists access keys, without their secrets.
    pub GetKeys: GET "/admin/v1/keys",
        response: KeyList;

    /// Creates an access key and returns its secret.
    pub PostKey: POST "/admin/v1/keys",
        body: CreateKey, response: CreatedKey, status: CREATED;

    /// Replaces a key's secret, and ends its sessions. It stays an operator only if the caller has `admin:ManageOperators`.
    pub PostKeySecret(id): POST "/admin/v1/keys/{id}/secret",
        body: ReplaceSecret, response: ReplacedSecret;

    /// Revokes an access key.
    pub DeleteKey(id): DELETE "/admin/v1/keys/{id}",
        response: Deleted;
}

/// What a key may do.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
#[derive(strum::IntoStaticStr)]
#[strum(serialize_all = "kebab-case", const_into_str)]
pub enum KeyRole {
    /// Everything, buckets included.
    Admin,
    /// Read and write objects.
    ReadWrite,
    /// Read objects.
    ReadOnly,
    /// What the policies of its user allow.
    ByPolicy,
}

impl KeyRole {
    /// As it is written.
    pub const fn as_str(self) -> &'static str {
        self.into_str()
    }
}

/// Make an access key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct CreateKey {
    /// For people.
    #[serde(default)]
    pub name: String,
    /// Its rights.
    pub role: KeyRole,
    /// Only these buckets; `None`: all.
    #[serde(default)]
    pub buckets: Option<Vec<String>>,
    /// Whether to refuse a list that names another account's bucket. Otherwise the list grants that bucket.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub own_buckets_only: bool,
    /// The account that owns what it makes, and whose buckets it is good for; `None`: the first key's.
    #[serde(default)]
    pub owner: Option<String>,
    /// Whether this is the first key of a new account. If so, `owner` must not exist yet. Otherwise it must.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub new_account: bool,
    /// `None`: one is drawn.
    #[serde(default)]
    pub access_key: Option<String>,
    /// `None`: one is drawn.
    #[serde(default)]
    pub secret_key: Option<String>,
    /// The user whose key it is; its role is `by-policy` then.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
    /// When it expires, in milliseconds since 1970; `None`: never.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires_ms: Option<u64>,
    /// A policy that must allow whatever the key does.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub policy: Option<String>,
}

/// A key just made, with its secret.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema, derive_more::Debug)]
#[debug("CreatedKey {{ access_key: {access_key:?}, .. }}")]
pub struct CreatedKey {
    /// Its public half.
    pub access_key: String,
    /// Its secret half.
    pub secret_key: String,
    /// For people.
    pub name: String,
    /// Its account.
    pub owner: String,
    /// Its rights.
    pub role: KeyRole,
    /// Only these buckets; `None`: all.
    pub buckets: Option<Vec<String>>,
}

/// The new secret of a key.
#[derive(Clone, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ReplaceSecret {
    /// `None`: one is drawn.
    #[serde(default)]
    pub secret_key: Option<String>,
    /// Also gives an unrestricted `admin` key every right over the cluster.
    #[serde(default)]
    pub make_operator: bool,
}

/// A key with its new secret.
#[derive(Clone, Serialize, Deserialize, ToSchema)]
pub struct ReplacedSecret {
    /// Its public half.
    pub access_key: String,
    /// Its secret half.
    pub secret_key: String,
    /// Whether it now has every right over the cluster.
    pub is_operator: bool,
    /// What the caller may not expect.
    pub warnings: Vec<String>,
}

/// A key, without its secret.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct KeyInfo {
    /// Its public half.
    pub access_key: String,
    /// For people.
    pub name: String,
    /// Its account.
    pub owner: String,
    /// Its rights.
    pub role: KeyRole,
    /// Only these buckets; `None`: all.
    pub buckets: Option<Vec<String>>,
    /// Milliseconds since 1970.
    pub created_ms: u64,
    /// Rate limits.
    #[serde(default)]
    pub rate_limit: RateLimitInfo,
    /// The key, possibly deleted, whose allowance it shares; `None`: its limit is its own.
    #[serde(default)]
    pub limit_holder: Option<String>,
    /// Whether it has every right over the cluster, as the first key of a server.
    #[serde(default)]
    pub is_operator: bool,
    /// The user whose key it is.
    #[serde(default)]
    pub user: Option<String>,
    /// Whether it is switched off.
    #[serde(default)]
    pub is_inactive: bool,
    /// Whether its user is disabled, so that it can do nothing.
    #[serde(default)]
    pub is_user_disabled: bool,
    /// When it expires, in milliseconds since 1970; `None`: never.
    #[serde(default)]
    pub expires_ms: Option<u64>,
    /// A policy that must allow whatever the key does.
    #[serde(default)]
    pub policy: Option<String>,
    /// Its last recorded use at this site, or that of its sessions, in milliseconds since 1970. It may be five minutes early.
    pub last_used_ms: Option<u64>,
    /// If it has none: since when every process has recorded uses. `None` in both: its use is unknown.
    pub unused_since_ms: Option<u64>,
}

/// The access keys.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct KeyList {
    /// By access key.
    pub keys: Vec<KeyInfo>,
}
