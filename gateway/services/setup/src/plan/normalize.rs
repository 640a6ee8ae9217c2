//! Checks one item with the rules of the service that keeps it, and brings it into the form that an export has.

use crate::bucket::{BucketSetting, BucketSetup, Settings};
use crate::definition;
use crate::error::{At as _, remark, under};
use crate::item::{
    COMPRESSION, DEFAULT_SESSION_S, Fields, Item, Kind, compression_of, fields, is_webhook, typed,
};
use crate::model::{Identity, Key, ManagedPolicy, RateLimit};
use crate::policy::{self, Holder};
use crate::values::{Document, boolean, is_empty};
use ringfort_admin_api::setup::Remark;
use ringfort_catalog::Compression;
use ringfort_catalog::identity_rules::{
    POLICY_NAME_BYTES_MAX, check_description, check_inline_size, check_name, check_path,
    check_policy_name, check_tags,
};
use ringfort_catalog::{
    GroupLink, IdentityKind, LINKS_MAX, Role, RoleTerms, SHARDS_MAX, check_account, check_key_id,
    check_key_secret, check_shown, name_bytes_max,
};
use ringfort_kms::KeyName;
use ringfort_s3::names::BucketName;
use ringfort_s3::time::{iso8601, parse_iso8601};
use ringfort_s3::versioning::Versioning;
use serde_json::Value;
use std::collections::BTreeMap;

/// Whether a bucket's setting is given, and not as empty or `false`.
pub(super) fn is_on(value: &Value) -> bool {
    !is_empty(value) && *value != false && value.as_str().and_then(boolean) != Some(false)
}

/// The item's fields in their normal form and some notes, or its mistakes. `before`: its fields in the store.
pub(super) fn normalize(
    item: &Item,
    merged: &Fields,
    before: Option<&Fields>,
) -> Result<(Fields, Vec<Remark>), Vec<Remark>> {
    let mut notes = Vec::new();
    let goal = match item.kind {
        Kind::Bucket => bucket(item, merged, before, &mut notes)?,
        kind if kind.is_definition() => {
            definition::normalize(item, merged).map_err(|it| vec![it])?
        }
        _ => {
            let goal = values(item, merged).map_err(|it| vec![it])?;
            check_complete(item, &goal).map_err(|it| vec![it])?;
            goal
        }
    };
    if goal.get("url").is_some_and(is_webhook) && !goal.contains_key("signing_secret") {
        let why = "it gets a random signing secret: set `signing_secret` if the receiver checks signatures";
        notes.push(remark(&[], why));
    }
    Ok((goal, notes))
}

/// The mistakes in the fields that are given, whatever the others are.
pub(super) fn given_values(item: &Item, given: &Fields) -> Vec<Remark> {
    let outcome = match item.kind {
        Kind::Bucket => match read_bucket(item, given) {
            Ok((_, mistakes)) => return mistakes.into_iter().map(|(_, it)| it).collect(),
            Err(mistake) => Err(mistake),
        },
        // A secret that is left out may be in the store.
        Kind::Target if !given.contains_key("url") => Ok(()),
        Kind::Target if given.contains_key("user") && !given.contains_key("password") => Ok(()),
        Kind::Remote | Kind::Tier if !given.contains_key("secret_key") => Ok(()),
        kind if kind.is_definition() => definition::normalize(item, given).map(drop),
        _ => values(item, given).map(drop),
    };
    Vec::from_iter(outcome.err())
}

fn values(item: &Item, given: &Fields) -> Result<Fields, Remark> {
    if item.kind == Kind::DefaultCompression {
        let compression = match compression_of(given)? {
            Compression::Off => None,
            on => Some((COMPRESSION.to_owned(), on.to_string().into())),
        };
        return Ok(Fields::from_iter(compression));
    }
    if item.kind == Kind::KmsKey {
        if KeyName::parse(&item.name).at(&[])?.is_master() {
            return Err(remark(&[], "every store has it: leave it out"));
        }
        return Ok(Fields::new());
    }
    check_account(&item.account).at(&[])?;
    Ok(match (item.kind, item.kind.identity()) {
        (_, Some(kind)) => fields(&identity(item, kind, given)?),
        (Kind::Policy, _) => fields(&managed_policy(item, typed(given)?)?),
        (Kind::Key, _) => fields(&key(item, given)?),
        (Kind::RateLimit, _) => {
            refuse_fields(given, &["shared_with"], "a key or a role")?;
            typed::<RateLimit>(given)?.limit().check().at(&[])?;
            given.clone()
        }
        _ => given.clone(),
    })
}

fn check_complete(item: &Item, goal: &Fields) -> Result<(), Remark> {
    let required: &[&str] = match item.kind {
        Kind::Policy => &["document"],
        Kind::Role => &["trust"],
        Kind::Key if item.user.is_some() => &["secret"],
        Kind::Key => &["secret", "role"],
        _ => &[],
    };
    match required.iter().find(|it| !goal.contains_key(**it)) {
        Some(&"secret") => Err(remark(
            &[],
            "it needs a `secret`: give one, or export the file with --secrets",
        )),
        Some(field) => Err(remark(&[], format!("it needs `{field}`"))),
        None => Ok(()),
    }
}

/// Refuses these fields, which belong to another kind of item.
fn refuse_fields(given: &Fields, names: &[&str], whose: &str) -> Result<(), Remark> {
    match names.iter().find(|it| given.contains_key(**it)) {
        Some(name) => Err(remark(&[name], format!("only {whose} has `{name}`"))),
        None => Ok(()),
    }
}

/// Checks a policy, and returns its text.
fn check_policy(
    document: &mut Document,
    holder: Holder<'_>,
    field: &str,
) -> Result<String, Remark> {
    let parsed = policy::parse(document, holder).map_err(|it| under(field, it))?;
    *document = Document(document.as_text());
    Ok(parsed.text)
}

fn check_labels(
    path: Option<&str>,
    tags: Option<&BTreeMap<String, String>>,
    description: Option<&str>,
) -> Result<(), Remark> {
    check_path(path.unwrap_or("/")).at(&["path"])?;
    let tags = Vec::from_iter(tags.cloned().unwrap_or_default());
    check_tags(&tags).at(&["tags"])?;
    check_description(description.unwrap_or_default()).at(&["description"])
}

fn managed_policy(item: &Item, mut policy: ManagedPolicy) -> Result<ManagedPolicy, Remark> {
    check_policy_name(&item.name).at(&[])?;
    check_labels(
        policy.path.as_deref(),
        policy.tags.as_ref(),
        policy.description.as_deref(),
    )?;
    if let Some(document) = &mut policy.document {
        check_policy(document, Holder::Identity, "document")?;
    }
    Ok(policy)
}

fn identity(item: &Item, kind: IdentityKind, given: &Fields) -> Result<Identity, Remark> {
    check_name(kind.name(), &item.name, name_bytes_max(kind)).at(&[])?;
    let mut it: Identity = typed(given)?;
    if kind != IdentityKind::User {
        refuse_fields(given, &["groups", "keys"], "a user")?;
    }
    if kind != IdentityKind::Group {
        refuse_fields(given, &["links"], "a group")?;
    }
    if kind != IdentityKind::Role {
        let of_role = ["trust", "max_session_s", "description", "rate_limit"];
        refuse_fields(given, &of_role, "a role")?;
    }
    check_labels(
        it.path.as_deref(),
        it.tags.as_ref(),
        it.description.as_deref(),
    )?;
    let mut known = BTreeMap::new();
    for text in it.links.iter().flatten() {
        let link = text.parse::<GroupLink>();
        let link = link.map_err(|why| format!("{why}. Between brackets, a DN needs quotes"));
        if let Some(other) = known.insert(link.at(&["links", text])?.key(), text) {
            return Err(remark(
                &["links", text],
                format!("it is the same as {other}"),
            ));
        }
    }
    for (field, names) in [
        ("policies", &it.policies),
        ("groups", &it.groups),
        ("links", &it.links),
    ] {
        if names.as_ref().is_some_and(|it| it.len() > LINKS_MAX) {
            return Err(remark(
                &[field],
                format!("it can have at most {LINKS_MAX} {field}"),
            ));
        }
    }
    let mut inline = Vec::new();
    for (name, document) in it.inline_policies.iter_mut().flatten() {
        check_name("policy", name, POLICY_NAME_BYTES_MAX).at(&["inline_policies", name])?;
        let text = check_policy(document, Holder::Identity, name);
        inline.push((
            name.clone(),
            text.map_err(|it| under("inline_policies", it))?,
        ));
    }
    check_inline_size(&item.name, &inline).at(&["inline_policies"])?;
    if let Some(trust) = &mut it.trust {
        let terms = RoleTerms {
            trust: check_policy(trust, Holder::Trust, "trust")?,
            session_max_s: it.max_session_s.unwrap_or(DEFAULT_SESSION_S),
            description: String::new(),
        };
        terms.check().at(&["max_session_s"])?;
    }
    it.rate_limit = rate_limit(it.rate_limit)?;
    if (it.rate_limit.as_ref()).is_some_and(|it| it.shared_with.is_none()) {
        let why = "a role can only share the limit of a key: add `shared_with`";
        return Err(remark(&["rate_limit"], why));
    }
    Ok(it)
}

fn rate_limit(given: Option<RateLimit>) -> Result<Option<RateLimit>, Remark> {
    let Some(given) = given else { return Ok(None) };
    given.limit().check().at(&["rate_limit"])?;
    if given.limit().is_none() && given.shared_with.is_some() {
        return Err(remark(&["rate_limit"], "give `requests` or `bytes`"));
    }
    Ok(Some(given).filter(|it| !it.limit().is_none()))
}

fn key(item: &Item, given: &Fields) -> Result<Key, Remark> {
    check_key_id(&item.name).at(&[])?;
    let mut key: Key = typed(given)?;
    if item.user.is_some() {
        refuse_fields(
            given,
            &["role", "operator", "name", "buckets"],
            "a key without a user",
        )?;
    }
    if let Some(secret) = &key.secret {
        check_key_secret(&secret.0).at(&["secret"])?;
    }
    if (key.role.as_deref()).is_some_and(|it| Role::from_name(it).is_none()) {
        return Err(remark(&["role"], "give admin, read-write or read-only"));
    }
    check_shown("a name", key.name.as_deref().unwrap_or_default()).at(&["name"])?;
    for name in key.buckets.iter().flatten() {
        bucket_name(name).map_err(|it| under("buckets", under(name, it)))?;
    }
    key.policy.take_if(|it| is_empty(&it.0));
    if let Some(document) = &mut key.policy {
        check_policy(document, Holder::Identity, "policy")?;
    }
    key.expires.take_if(|it| it == "never");
    if let Some(time) = &mut key.expires {
        let time_ms = parse_iso8601(time).or_else(|| parse_iso8601(&format!("{time}T00:00:00Z")));
        let why = "give a date such as 2027-01-31, a time such as 2027-01-31T12:00:00Z, or never";
        *time = iso8601(time_ms.ok_or(why).at(&["expires"])?);
    }
    key.rate_limit = rate_limit(key.rate_limit)?;
    Ok(key)
}

fn bucket_name(name: &str) -> Result<(), Remark> {
    let why = "a bucket's name has 3 to 63 lowercase letters, digits, dots and hyphens";
    BucketName::parse(name)
        .map(drop)
        .map_err(|_| remark(&[], why))
}

/// A bucket's settings, and the mistakes by field.
fn read_bucket(
    item: &Item,
    given: &Fields,
) -> Result<(Settings, Vec<(BucketSetting, Remark)>), Remark> {
    check_account(&item.account).at(&[])?;
    bucket_name(&item.name)?;
    let wanted: BucketSetup = typed(given)?;
    let (settings, mistakes) = Settings::read((&item.account, &item.name), &wanted);
    if !(1..=SHARDS_MAX).contains(&settings.shards) {
        return Err(remark(&["shards"], format!("give 1 to {SHARDS_MAX}")));
    }
    Ok((settings, mistakes))
}

fn bucket(
    item: &Item,
    merged: &Fields,
    before: Option<&Fields>,
    notes: &mut Vec<Remark>,
) -> Result<Fields, Vec<Remark>> {
    let (settings, wrong) = read_bucket(item, merged).map_err(|it| vec![it])?;
    let mut goal = fields(&settings.describe());
    let mut mistakes = Vec::new();
    for (setting, mistake) in wrong {
        let field = setting.name();
        match before.and_then(|it| it.get(field)) {
            Some(stored) if merged.get(field) == Some(stored) => {
                goal.insert(field.to_owned(), stored.clone());
            }
            _ => mistakes.push(mistake),
        }
    }
    if !mistakes.is_empty() {
        return Err(mistakes);
    }
    let old = before.map(|it| read_bucket(item, it)).transpose();
    let old = old.map_err(|it| vec![it])?.map(|(settings, _)| settings);
    let is_new = |field: &str| before.and_then(|it| it.get(field)) != goal.get(field);
    mistakes = conflicts(&settings, old.as_ref(), &is_new);
    if settings.lock.is_some() && old.is_none_or(|it| it.lock.is_none()) {
        notes.push(remark(
            &["object_lock"],
            "object lock can never be turned off again",
        ));
    }
    match mistakes.is_empty() {
        true => Ok(goal),
        false => Err(mistakes),
    }
}

/// The settings of a bucket that contradict each other, or what it has for good.
#[rustfmt::skip]
fn conflicts(new: &Settings, old: Option<&Settings>, is_new: &dyn Fn(&str) -> bool) -> Vec<Remark> {
    let (block, is_versioned) = (new.access_block(), new.versioning == Versioning::Enabled);
    let is_public = new.policy.as_ref().is_some_and(|it| it.rules.is_public());
    let had = |setting: fn(&Settings) -> bool| old.is_some_and(setting);
    let conflicts = [
        ("shards", old.is_some_and(|it| it.shards != new.shards), "the number of shards cannot change"),
        ("object_lock", had(|it| it.lock.is_some()) && new.lock.is_none(), "object lock cannot be turned off"),
        ("versioning", had(|it| it.versioning != Versioning::Unversioned) && new.versioning == Versioning::Unversioned,
            "versioning cannot be turned off, only suspended"),
        ("versioning", new.lock.is_some() && !is_versioned, "object lock needs `versioning: enabled`"),
        ("versioning", new.table.replication.is_some() && !is_versioned, "replication needs `versioning: enabled`"),
        ("versioning", new.snapshot_schedule.is_some() && !is_versioned, "snapshots need `versioning: enabled`"),
        ("acl", new.has_grants() && !new.sharing.has_lists(), "a list needs `ownership: BucketOwnerPreferred` or `ObjectWriter`"),
        ("acl", is_new("acl") && block.block_acls && new.sharing.list.is_public(), "its public access block refuses a public list"),
        ("policy", is_new("policy") && block.block_policy && is_public, "its public access block refuses a public policy"),
    ];
    let found = conflicts.into_iter().filter(|(_, is_wrong, _)| *is_wrong);
    found.map(|(field, _, why)| remark(&[field], why)).collect()
}
