//! A set-up as a flat list of items with fields. Merging, comparing and hiding secrets work on this form, for all kinds alike.

use crate::error::At as _;
use crate::model::Setup;
use crate::values::is_empty;
use ringfort_admin_api::rights::{OPERATORS_ACCOUNT, Right};
use ringfort_admin_api::setup::Remark;
use ringfort_catalog::{Compression, IdentityKind, ROOT_ACCOUNT, SHARD_COUNT};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value};
use std::collections::BTreeMap;
use std::fmt;

/// The longest session of a role that says nothing, as in IAM.
pub(crate) const DEFAULT_SESSION_S: u32 = 3_600;

/// The field of a bucket that holds its lifecycle rules.
pub(crate) const LIFECYCLE: &str = "lifecycle";

/// The field of a bucket that holds its compression, and the only field of the store's default for it.
pub(crate) const COMPRESSION: &str = "compression";

/// What a plan shows in place of a secret.
pub(crate) const HIDDEN: &str = "(secret)";

/// The fields of an item that are given.
pub(crate) type Fields = Map<String, Value>;
pub(crate) type Items = BTreeMap<Item, Fields>;

/// The kinds of item. Each may refer to those before it, so this is also the order of creation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Kind {
    DefaultCompression,
    KmsKey,
    Policy,
    Group,
    User,
    Key,
    Role,
    Quota,
    RateLimit,
    Target,
    Remote,
    Tier,
    Bucket,
}

impl Kind {
    /// Its name in sentences, and its key in a set-up.
    pub(crate) const fn words(self) -> (&'static str, &'static str) {
        match self {
            Self::DefaultCompression => ("default for new buckets", "default_compression"),
            Self::KmsKey => ("KMS key", "kms_keys"),
            Self::Policy => ("policy", "policies"),
            Self::Group => ("group", "groups"),
            Self::User => ("user", "users"),
            Self::Key => ("key", "keys"),
            Self::Role => ("role", "roles"),
            Self::Quota => ("quota", "quota"),
            Self::RateLimit => ("rate limit", "rate_limit"),
            Self::Target => ("target", "targets"),
            Self::Remote => ("remote", "remotes"),
            Self::Tier => ("tier", "tiers"),
            Self::Bucket => ("bucket", "buckets"),
        }
    }

    pub(crate) const fn identity(self) -> Option<IdentityKind> {
        match self {
            Self::Group => Some(IdentityKind::Group),
            Self::User => Some(IdentityKind::User),
            Self::Role => Some(IdentityKind::Role),
            _ => None,
        }
    }

    /// Whether items of this kind decide what access keys may do. They also make an account exist.
    pub(crate) const fn is_access(self) -> bool {
        matches!(self, Self::Policy | Self::Key) || self.identity().is_some()
    }

    /// Whether it has no name, and is removed by giving it no value.
    pub(crate) const fn is_nameless(self) -> bool {
        self.is_limit() || matches!(self, Self::DefaultCompression)
    }

    /// Whether an account has at most one, without a name.
    pub(crate) const fn is_limit(self) -> bool {
        matches!(self, Self::Quota | Self::RateLimit)
    }

    pub(crate) const fn is_definition(self) -> bool {
        matches!(self, Self::Target | Self::Remote | Self::Tier)
    }

    /// Its fields that may hold a secret.
    pub(crate) const fn secret_fields(self) -> &'static [&'static str] {
        match self {
            Self::Key => &["secret"],
            Self::Target => &["url", "password", "token", "signing_secret"],
            Self::Remote | Self::Tier => &["secret_key"],
            _ => &[],
        }
    }

    /// A field's value as a plan shows it.
    pub(crate) fn show(self, field: &str, value: &Value) -> String {
        match value {
            _ if self.is_secret(field, value) => HIDDEN.to_owned(),
            Value::String(text) => text.clone(),
            other => other.to_string(),
        }
    }

    /// Whether this value of a field is a secret. Of URLs, only a webhook's path or query can be one.
    pub(crate) fn is_secret(self, field: &str, value: &Value) -> bool {
        let has_path = |rest: &str| rest.trim_end_matches('/').contains(['/', '?', '#', '@']);
        match (field, value.as_str().and_then(|it| it.split_once("://"))) {
            ("url", Some((_, rest))) => rest.contains('@') || is_webhook(value) && has_path(rest),
            _ => self.secret_fields().contains(&field),
        }
    }
}

pub(crate) fn is_webhook(url: &Value) -> bool {
    let scheme = url.as_str().and_then(|it| it.get(..4));
    scheme.is_some_and(|it| it.eq_ignore_ascii_case("http"))
}

/// Names a user, a bucket or another item.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Item {
    pub(crate) kind: Kind,
    /// Empty for what belongs to the whole store.
    pub(crate) account: String,
    /// The user of an access key.
    pub(crate) user: Option<String>,
    /// Empty for an account's quota or rate limit.
    pub(crate) name: String,
}

impl Item {
    pub(crate) fn new(kind: Kind, account: &str, name: &str) -> Self {
        Self {
            kind,
            account: account.to_owned(),
            user: None,
            name: name.to_owned(),
        }
    }

    /// The keys that lead to it in a set-up.
    pub(crate) fn path(&self) -> Vec<String> {
        let mut path = Vec::new();
        if !self.kind.is_definition()
            && !matches!(self.kind, Kind::KmsKey | Kind::DefaultCompression)
        {
            path.extend(["accounts", self.account.as_str()]);
        }
        if let Some(user) = &self.user {
            path.extend(["users", user.as_str()]);
        }
        path.push(self.kind.words().1);
        if !self.kind.is_nameless() {
            path.push(&self.name);
        }
        path.into_iter().map(str::to_owned).collect()
    }

    /// A remark about one of its fields, as a remark about the whole set-up.
    pub(crate) fn locate(&self, inner: Remark) -> Remark {
        Remark {
            path: [self.path(), inner.path].concat(),
            message: format!("{self}: {}", inner.message),
        }
    }

    /// What no two items of a store can have in common. All accounts share the names of keys and buckets; other names ignore case.
    pub(crate) fn claim(&self) -> Self {
        match self.kind {
            Kind::Key | Kind::Bucket => Self::new(self.kind, "", &self.name),
            kind if kind.is_access() => {
                Self::new(kind, &self.account, &self.name.to_ascii_lowercase())
            }
            _ => self.clone(),
        }
    }

    /// The rights that creating, removing or changing it needs, where a field has none of its own.
    pub(crate) fn rights(&self) -> &'static [Right] {
        match self.kind {
            Kind::KmsKey => &[Right::ManageKms],
            Kind::Quota | Kind::RateLimit => &[Right::SetLimits],
            Kind::Target => &[Right::ManageTargets],
            Kind::Remote => &[Right::ManageReplication],
            Kind::Tier => &[Right::ManageTiers],
            _ if self.account == OPERATORS_ACCOUNT => {
                &[Right::ManageAccounts, Right::ManageOperators]
            }
            _ => &[Right::ManageAccounts],
        }
    }
}

impl fmt::Display for Item {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.kind == Kind::DefaultCompression {
            return f.write_str(self.kind.words().0);
        }
        if self.kind.is_limit() {
            return write!(f, "{} of the account {}", self.kind.words().0, self.account);
        }
        write!(f, "{} {}", self.kind.words().0, self.name)?;
        if let Some(user) = &self.user {
            write!(f, " of the user {user}")?;
        }
        match self.account.as_str() {
            "" | ROOT_ACCOUNT => Ok(()),
            account => write!(f, " in the account {account}"),
        }
    }
}

/// The fields of one of the model's structs.
pub(crate) fn fields(value: &impl Serialize) -> Fields {
    let value = serde_json::to_value(value).expect("serialising plain data does not fail");
    let mut fields = match value {
        Value::Object(fields) => fields,
        _ => Fields::new(),
    };
    fields.retain(|_, value| !value.is_null());
    fields
}

/// The reverse of [`fields`].
pub(crate) fn typed<T: DeserializeOwned>(fields: &Fields) -> Result<T, Remark> {
    T::deserialize(fields).at(&[])
}

/// The setting in the fields of the default for new buckets.
pub(crate) fn compression_of(fields: &Fields) -> Result<Compression, Remark> {
    let word = fields.get(COMPRESSION).and_then(Value::as_str);
    word.unwrap_or("off").parse().at(&[])
}

/// Removes the fields that have their default values, so that equal items have equal maps.
pub(crate) fn without_defaults(mut fields: Fields) -> Fields {
    fields.retain(|name, value| match name.as_str() {
        // A key with an empty list is valid for no bucket.
        "buckets" => true,
        "path" => *value != "/",
        "active" => *value != true,
        "max_session_s" => *value != DEFAULT_SESSION_S,
        "shards" => *value != SHARD_COUNT,
        _ => *value != false && !is_empty(value),
    });
    fields
}

impl Setup {
    /// Its items, with the fields as they are given.
    pub(crate) fn items(&self) -> Items {
        fn add<T: Serialize>(to: &mut Items, kind: Kind, account: &str, all: &BTreeMap<String, T>) {
            for (name, it) in all {
                to.insert(Item::new(kind, account, name), fields(it));
            }
        }
        let mut items = Items::new();
        if let Some(word) = &self.default_compression {
            let fields = Fields::from_iter([(COMPRESSION.to_owned(), word.as_str().into())]);
            items.insert(Item::new(Kind::DefaultCompression, "", ""), fields);
        }
        for name in &self.kms_keys {
            items.insert(Item::new(Kind::KmsKey, "", name), Fields::new());
        }
        add(&mut items, Kind::Target, "", &self.targets);
        add(&mut items, Kind::Remote, "", &self.remotes);
        add(&mut items, Kind::Tier, "", &self.tiers);
        for (name, account) in &self.accounts {
            if let Some(quota) = &account.quota {
                items.insert(Item::new(Kind::Quota, name, ""), fields(quota));
            }
            if let Some(limit) = &account.rate_limit {
                items.insert(Item::new(Kind::RateLimit, name, ""), fields(limit));
            }
            add(&mut items, Kind::Policy, name, &account.policies);
            add(&mut items, Kind::Group, name, &account.groups);
            add(&mut items, Kind::Role, name, &account.roles);
            add(&mut items, Kind::Key, name, &account.keys);
            add(&mut items, Kind::Bucket, name, &account.buckets);
            for (user, identity) in &account.users {
                let mut own = fields(identity);
                own.remove("keys");
                items.insert(Item::new(Kind::User, name, user), own);
                for (id, key) in identity.keys.iter().flatten() {
                    let mut item = Item::new(Kind::Key, name, id);
                    item.user = Some(user.clone());
                    items.insert(item, fields(key));
                }
            }
        }
        items
    }

    /// The rights that comparing its secrets with a store's needs. Without them, a plan would confirm guesses.
    pub fn rights_to_compare(&self) -> Vec<Right> {
        let mut rights = Vec::new();
        for (item, fields) in self.items() {
            if fields
                .iter()
                .any(|(name, it)| item.kind.is_secret(name, it))
            {
                add_rights(&mut rights, item.rights());
            }
        }
        rights
    }

    /// The set-up as JSON, without defaults. `show` gets each secret with its context, and returns what takes its place, if anything.
    pub fn to_json(&self, show: impl Fn(&str, &str) -> Option<Value>) -> Value {
        let mut json = Value::Object(Map::new());
        if !self.kms_keys.is_empty() {
            json["kms_keys"] = self.kms_keys.iter().cloned().collect();
        }
        if let Some(word) = &self.default_compression {
            json["default_compression"] = word.as_str().into();
        }
        // A user comes before its keys, which go into its map.
        for (item, fields) in self.items() {
            if matches!(item.kind, Kind::KmsKey | Kind::DefaultCompression) {
                continue;
            }
            let shown = without_defaults(fields)
                .into_iter()
                .filter_map(|(name, value)| {
                    let value = match item.kind.is_secret(&name, &value) {
                        true => show(&secret_context(&item.name, &name), value.as_str()?)?,
                        false => value,
                    };
                    Some((name, value))
                });
            let place = (item.path().into_iter()).fold(&mut json, |place, key| &mut place[key]);
            *place = Value::Object(shown.collect());
        }
        json
    }
}

/// What a sealed secret is bound to, so that it cannot be moved to a field that plans or other stores see.
pub(crate) fn secret_context(item: &str, field: &str) -> String {
    format!("setup/{item}/{field}")
}

pub(crate) fn add_rights(rights: &mut Vec<Right>, more: &[Right]) {
    for right in more {
        if !rights.contains(right) {
            rights.push(*right);
        }
    }
}
