//! Checks what involves several items: that all which an item names is in the goal, and the limits of accounts.

use super::Draft;
use crate::bucket::{BucketSetup, Settings};
use crate::definition::allowed_accounts;
use crate::error::{At as _, remark, under};
use crate::item::{Fields, Item, Items, Kind, typed};
use crate::model::{BUILT_IN_POLICY, Target};
use crate::policy::{self, Holder};
use crate::read::{principal_key, principal_of};
use crate::values::Document;
use ringfort_admin_api::rights::OPERATORS_ACCOUNT;
use ringfort_admin_api::setup::Remark;
use ringfort_admin_api::target::MessageFormat;
use ringfort_catalog::{KEYS_MAX, POLICIES_MAX, ROOT_ACCOUNT, aws_policies, count_max};
use ringfort_kms::KeyName;
use ringfort_policy::{PrincipalName, account_id};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

const INLINE: &str = "inline_policies";

/// The items that an item refers to, each with the field that names it. A storage class counts, although it need not be a tier.
pub(super) fn links(item: &Item, fields: &Fields) -> Vec<(&'static str, Item)> {
    let own = |kind, name: &str| Item::new(kind, &item.account, name);
    let mut links = Vec::from_iter(item.user.iter().map(|it| ("user", own(Kind::User, it))));
    links.extend(names(fields, "groups").map(|it| ("groups", own(Kind::Group, it))));
    links.extend(names(fields, "policies").map(|it| ("policies", own(Kind::Policy, it))));
    let has_links = ["encryption", "notifications", "replication", "lifecycle"];
    if has_links.iter().any(|it| fields.contains_key(*it))
        && let Ok(wanted) = typed::<BucketSetup>(fields)
    {
        let (settings, _) = Settings::read((&item.account, &item.name), &wanted);
        let mut add = |field, kind, name: &str| links.push((field, Item::new(kind, "", name)));
        match settings.kms_key().map(|id| (id, KeyName::from_key_id(id))) {
            Some((_, Ok(name))) if !name.is_master() => {
                add("encryption", Kind::KmsKey, name.as_str())
            }
            Some((id, Err(_))) => add("encryption", Kind::KmsKey, id),
            _ => {}
        }
        for name in settings.notifications.targets() {
            add("notifications", Kind::Target, name);
        }
        for destination in settings
            .table
            .replication
            .iter()
            .flat_map(|it| it.destinations())
        {
            add("replication", Kind::Remote, &destination.remote);
        }
        for class in settings.classes() {
            add("lifecycle", Kind::Tier, class);
        }
    }
    links
}

pub(super) fn names<'a>(
    fields: &'a Fields,
    field: &str,
) -> impl Iterator<Item = &'a str> + use<'a> {
    let list = fields.get(field).and_then(Value::as_array);
    list.into_iter().flatten().filter_map(Value::as_str)
}

/// What to write instead of one of MinIO's built-in policies.
fn instead_of_minio_policy(link: &Item) -> Option<&'static str> {
    match (link.kind, link.name.as_str()) {
        (Kind::Policy, "readwrite") => Some("use AmazonS3FullAccess"),
        (Kind::Policy, "readonly") => {
            Some("use AmazonS3ReadOnlyAccess, which also allows listings")
        }
        (Kind::Policy, "consoleAdmin") => Some("use AdministratorAccess"),
        (Kind::Policy, "writeonly") => {
            Some("declare one that allows s3:PutObject under `policies`")
        }
        (Kind::Policy, "diagnostics") => {
            Some("declare an operator who is allowed admin:ReadCluster")
        }
        _ => None,
    }
}

/// The name by which policies know a key without a user.
fn user_name<'a>(item: &'a Item, fields: &'a Fields) -> Option<&'a str> {
    let name = fields.get("name").and_then(Value::as_str);
    (item.kind == Kind::Key && item.user.is_none()).then(|| name.unwrap_or(&item.name))
}

/// The users and roles among these items, as [`principal_key`] spells them.
pub(super) fn principals(items: &Items) -> BTreeSet<String> {
    let all = items.keys().filter_map(principal_of);
    all.map(|it| principal_key(&it)).collect()
}

/// Whom the items of a store or a goal make exist.
struct Directory {
    /// By number.
    accounts: BTreeMap<String, String>,
    principals: BTreeSet<String>,
    /// The ARNs of keys without users.
    keys: BTreeSet<String>,
}

impl Directory {
    fn of(items: &Items, people: &Items) -> Self {
        let accounts = items
            .keys()
            .chain(people.keys())
            .filter(|it| it.kind.is_access());
        let accounts: BTreeSet<&str> = accounts
            .map(|it| it.account.as_str())
            .chain([ROOT_ACCOUNT])
            .collect();
        let keys = items.iter().filter_map(|(item, fields)| {
            let name = user_name(item, fields)?.to_owned();
            Some(PrincipalName::User(item.account.clone(), name).arn())
        });
        Self {
            accounts: accounts
                .into_iter()
                .map(|it| (account_id(it), it.to_owned()))
                .collect(),
            principals: &principals(items) | &principals(people),
            keys: keys.collect(),
        }
    }

    fn has_account(&self, name: &str) -> bool {
        self.accounts
            .get(&account_id(name))
            .is_some_and(|it| it == name)
    }

    fn has(&self, principal: &PrincipalName) -> bool {
        match principal {
            PrincipalName::Account(account) => self.accounts.contains_key(&account_id(account)),
            _ => {
                self.principals.contains(&principal_key(principal))
                    || self.keys.contains(&principal.arn())
            }
        }
    }
}

/// What the checks of one item look up.
struct Lookups<'a> {
    before: Directory,
    goal: Directory,
    /// The accounts that have any item in the store, if only a bucket or a limit.
    stored_accounts: BTreeSet<&'a str>,
    built_in: BTreeSet<String>,
    buckets: BTreeMap<&'a str, &'a Item>,
}

/// A bucket or a limit alone creates no account: nobody could use it, so its name is probably misspelt.
fn check_owner(item: &Item, lookups: &Lookups<'_>) -> Option<Remark> {
    let account = item.account.as_str();
    let exists = account == OPERATORS_ACCOUNT
        || lookups.goal.has_account(account)
        || lookups.before.has_account(account)
        || lookups.stored_accounts.contains(account);
    let needs_account = item.kind == Kind::Bucket || item.kind.is_limit();
    (needs_account && !exists).then(|| remark(&[], no_account(account)))
}

fn no_account(name: &str) -> String {
    format!(
        "there is no account {name}: check its name, or create it by declaring a key or a user in it"
    )
}

impl Draft<'_> {
    /// A name that leads nowhere is a mistake if the set-up brings it in, or removes what it names.
    pub(super) fn check_references(&mut self) {
        let built_in = aws_policies().into_iter();
        let buckets = self.goal.keys().filter(|it| it.kind == Kind::Bucket);
        let lookups = Lookups {
            before: Directory::of(&self.before, &self.snapshot.people),
            goal: Directory::of(&self.goal, &self.snapshot.people),
            stored_accounts: self.before.keys().map(|it| it.account.as_str()).collect(),
            built_in: built_in
                .map(|it| format!("{BUILT_IN_POLICY}{}", it.name))
                .collect(),
            buckets: buckets.map(|it| (it.name.as_str(), it)).collect(),
        };
        let (mut mistakes, mut notes) = (Vec::new(), Vec::new());
        for item in self.declared.keys().filter(|it| !self.wrong.contains(it)) {
            let Some(fields) = self.goal.get(item) else {
                continue;
            };
            let mut found = self.check_links(item, fields, &lookups);
            found.extend(self.check_lists(item, fields, &lookups));
            found.extend(check_owner(item, &lookups));
            found.extend(self.check_dialects(item, fields).err());
            let (wrong, doubtful) = self.check_policies(item, fields, &lookups);
            mistakes.extend(found.into_iter().chain(wrong).map(|it| item.locate(it)));
            notes.extend(doubtful.into_iter().map(|it| item.locate(it)));
        }
        self.mistakes.extend(mistakes);
        self.notes.extend(notes);
    }

    fn check_links(&self, item: &Item, fields: &Fields, lookups: &Lookups<'_>) -> Vec<Remark> {
        let mistakes = links(item, fields).into_iter().filter_map(|(field, link)| {
            let (is_new, key) = (self.has_changed(item, field), link.kind.words().1);
            let is_offered =
                |fields| allowed_accounts(fields).is_ok_and(|it| it.includes(&item.account));
            let why = match (self.goal.get(&link), self.before.get(&link)) {
                (Some(now), before) if link.kind.is_definition() && !self.wrong.contains(&link) => {
                    let is_refused = !is_offered(now) && (is_new || before.is_some_and(is_offered));
                    is_refused.then(|| {
                        format!(
                            "the {link} is not offered to its account: see the `accounts` there"
                        )
                    })?
                }
                (Some(_), _) => return None,
                (None, Some(_)) => {
                    format!("--prune would remove the {link}: declare it under `{key}`")
                }
                _ if !is_new
                    || link.kind == Kind::Tier
                    || lookups.built_in.contains(&link.name) =>
                {
                    return None;
                }
                (None, None) => match instead_of_minio_policy(&link) {
                    Some(advice) => {
                        format!("there is no {link}, which is one of MinIO's: {advice}")
                    }
                    None => format!("there is no {link}: declare it under `{key}`"),
                },
            };
            Some(remark(&[field, &link.name], why))
        });
        mistakes.collect()
    }

    fn check_dialects(&self, item: &Item, fields: &Fields) -> Result<(), Remark> {
        if !self.has_changed(item, "notifications") {
            return Ok(());
        }
        let (settings, _) = Settings::read((&item.account, &item.name), &typed(fields)?);
        for name in settings.notifications.targets() {
            if let Some(target) = self.goal.get(&Item::new(Kind::Target, "", name)) {
                let format = typed::<Target>(target)?.format;
                let checked = settings.check_dialect(name, format.unwrap_or(MessageFormat::Auto));
                checked.at(&["notifications"])?;
            }
        }
        Ok(())
    }

    /// The accounts of a definition, and the buckets of a key.
    fn check_lists(&self, item: &Item, fields: &Fields, lookups: &Lookups<'_>) -> Vec<Remark> {
        let mut mistakes = Vec::new();
        let before = self.before.get(item);
        if before == Some(fields) {
            return mistakes;
        }
        for account in names(fields, "accounts").filter(|it| !lookups.goal.has_account(it)) {
            mistakes.push(remark(&["accounts", account], no_account(account)));
        }
        // Any account can take a free name, and must not thereby hand its bucket to this key.
        let had: BTreeSet<&str> = before
            .into_iter()
            .flat_map(|it| names(it, "buckets"))
            .collect();
        for name in names(fields, "buckets").filter(|it| !had.contains(it)) {
            if let Some(bucket) = lookups.buckets.get(name)
                && bucket.account != item.account
                && !self.declared.contains_key(bucket)
            {
                let why = format!(
                    "{name} belongs to the account {}: declare it there",
                    bucket.account
                );
                mistakes.push(remark(&["buckets", name], why));
            }
        }
        mistakes
    }

    /// The mistakes in an item's policy that only a new policy is refused for, and the parser's warnings.
    fn check_policies(
        &self,
        item: &Item,
        fields: &Fields,
        lookups: &Lookups<'_>,
    ) -> (Vec<Remark>, Vec<Remark>) {
        let (mut mistakes, mut warnings) = (Vec::new(), Vec::new());
        let inline = fields
            .get(INLINE)
            .filter(|_| self.has_changed(item, INLINE));
        for (name, document) in inline.and_then(Value::as_object).into_iter().flatten() {
            let document = Document(document.clone());
            // A policy that does not parse is already a mistake.
            if let Ok(parsed) = policy::parse(&document, Holder::Identity) {
                let locate = |it| under(INLINE, under(name, policy::locate(&document, it)));
                warnings.extend(parsed.rules.diagnostics.warnings.iter().map(locate));
            }
        }

        let (field, holder) = match item.kind {
            Kind::Key => ("policy", Holder::Identity),
            Kind::Bucket => ("policy", Holder::Bucket(&item.name)),
            Kind::Role => ("trust", Holder::Trust),
            Kind::Policy => ("document", Holder::Identity),
            _ => return (mistakes, warnings),
        };
        let parse = |fields: &Fields| {
            let document = Document(fields.get(field)?.clone());
            Some((policy::parse(&document, holder).ok()?.rules, document))
        };
        let Some((rules, document)) = parse(fields) else {
            return (mistakes, warnings);
        };
        let is_new = self.has_changed(item, field);
        let locate = |error| under(field, policy::locate(&document, error));
        if is_new {
            let previous = self.before.get(item).and_then(parse).map(|it| it.0);
            let dead = rules.new_dead_denial(previous.as_ref());
            mistakes.extend(dead.filter(|_| item.kind == Kind::Bucket).map(locate));
            let unsafe_statement = rules.diagnostics.unsafe_statement.as_ref();
            mistakes.extend(
                unsafe_statement
                    .filter(|_| item.kind != Kind::Policy)
                    .map(locate),
            );
            warnings.extend(rules.diagnostics.warnings.iter().map(locate));
        }
        let stale = self.snapshot.stale.get(item);
        for (principal, is_denied) in rules.principal_names() {
            let has_account = lookups
                .goal
                .accounts
                .contains_key(&account_id(principal.account()));
            // As in S3's call: a right for an unknown account does no harm, and a name keeps the binding that it had.
            let is_bound = stale.is_some_and(|it| it.contains(&principal_key(&principal)));
            if lookups.goal.has(&principal) || is_bound || !has_account && !is_denied {
                continue;
            }
            let (PrincipalName::Account(name)
            | PrincipalName::User(_, name)
            | PrincipalName::Role(_, name)) = &principal;
            if lookups.before.has(&principal) {
                mistakes.push(remark(
                    &[field],
                    format!("it names {name}, which --prune would remove"),
                ));
            } else if is_new {
                mistakes.push(remark(
                    &[field],
                    format!("it names {name}, which does not exist: declare it"),
                ));
            }
        }
        (mistakes, warnings)
    }

    /// Checks for the whole goal what the catalog checks for each single user, key and account.
    pub(super) fn check_accounts(&mut self) {
        let mut mistakes = Vec::new();
        let mut counts = BTreeMap::<_, usize>::new();
        let mut numbers = BTreeMap::from([(account_id(ROOT_ACCOUNT), ROOT_ACCOUNT)]);
        // Those that exist come first, so that a new item gets the blame.
        let mut items = Vec::from_iter(self.goal.iter().filter(|(it, _)| it.kind.is_access()));
        items.sort_by_key(|(item, _)| !self.before.contains_key(item));
        for (item, fields) in items {
            let is_new = !self.before.contains_key(item);
            let count = counts
                .entry((item.kind, &item.account, &item.user))
                .or_default();
            *count += 1;
            let most = match (item.kind.identity(), &item.user) {
                (Some(kind), _) => count_max(kind),
                (None, Some(_)) => KEYS_MAX,
                _ if item.kind == Kind::Policy => POLICIES_MAX,
                _ => usize::MAX,
            };
            if is_new && *count - 1 == most {
                let why = format!("there can be at most {most} {}", item.kind.words().1);
                mistakes.push((item.clone(), why));
            }
            let other = *numbers
                .entry(account_id(&item.account))
                .or_insert(&item.account);
            if is_new && other != item.account {
                let why =
                    format!("the account {other} has the same number in ARNs: choose another name");
                mistakes.push((item.clone(), why));
            }
            // A key named `team/ann` has the ARN of the user `ann` with the path `/team/`.
            let name = user_name(item, fields).and_then(|it| it.rsplit('/').next());
            let user = name.map(|it| Item::new(Kind::User, &item.account, it));
            let is_person = |it: &Item| self.snapshot.people.contains_key(it);
            if let Some(user) = user.filter(|it| self.goal.contains_key(it) || is_person(it)) {
                let why =
                    format!("policies would take the {item} for the {user}: rename one of them");
                if is_new || self.has_changed(item, "name") {
                    mistakes.push((item.clone(), why));
                } else if !self.before.contains_key(&user) && !is_person(&user) {
                    mistakes.push((user, why));
                }
            }
        }
        for (item, why) in mistakes {
            self.refuse(&item, remark(&[], why));
        }
    }
}
