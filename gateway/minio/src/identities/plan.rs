//! Decides what to create. Pure.
//!
//! A user comes with all of its policies and groups, or not at all: any of them may hold a denial.

mod people;
mod report;

use super::boundary;
use super::existing::Existing;
use super::keys::{Parent, PlannedKey, service_terms, uses_user_name};
use super::names::Names;
use super::{DISABLED_GROUP_SID, IamDestination, IamReport};
use crate::export::{Mapping, ServiceAccount};
use crate::policy::{Holder, Listings, Reading, Translation, document};
use crate::{IamExport, Omission};
use people::External;
use ringfort_catalog::{GroupLink, KEYS_MAX, KeyTerms, LINKS_MAX, Person};
use ringfort_policy::POLICY_BYTES_MAX;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};

/// Every MinIO has these. They are carried over only if somebody uses them.
const BUILT_IN: [&str; 6] = [
    "consoleAdmin",
    "diagnostics",
    "readonly",
    "readwrite",
    "tablesAdmin",
    "writeonly",
];
/// From this release on, MinIO is known to deny the members of a disabled group everything. That of 2024-02 does not.
const DISABLED_GROUPS_DENY_SINCE: &str = "2025-01-20";
const EXISTS: &str = "the name already exists here, and stays as it is";
const EXTERNAL: &str =
    "it belongs to LDAP or OpenID Connect: give these people a role with `ringfort role`";

/// Everything to create, by its name here.
#[derive(Default)]
pub(super) struct Plan {
    pub(super) policies: BTreeMap<String, String>,
    /// The policies as MinIO had them, for its clients to read back.
    pub(super) sources: BTreeMap<String, String>,
    pub(super) groups: BTreeMap<String, PlannedIdentity>,
    pub(super) users: BTreeMap<String, PlannedIdentity>,
    /// The statements to add to the users that people already have.
    pub(super) denials: BTreeMap<String, Vec<Value>>,
    pub(super) report: IamReport,
}

#[derive(Default)]
pub(super) struct PlannedIdentity {
    /// The statements for what MinIO did without a policy.
    pub(super) inline: Vec<Value>,
    pub(super) policies: BTreeSet<String>,
    pub(super) groups: BTreeSet<String>,
    pub(super) keys: BTreeMap<String, PlannedKey>,
    pub(super) person: Option<Person>,
    pub(super) link: Option<GroupLink>,
}

impl Plan {
    pub(super) fn new(
        export: &IamExport,
        destination: &IamDestination<'_>,
        existing: &Existing,
    ) -> Self {
        let mut memberships = BTreeMap::<_, Vec<_>>::new();
        for (name, group) in &export.groups {
            for member in group.members.iter().flatten() {
                memberships
                    .entry(member.as_str())
                    .or_default()
                    .push(name.as_str());
            }
        }
        let external = External::new(export);
        let mut planner = Planner {
            reading: Reading {
                is_silo: destination.is_silo,
                shares_account: existing.has_other_identities || !existing.other_buckets.is_empty(),
            },
            export,
            destination,
            existing,
            memberships,
            user_names: existing.user_names.clone(),
            group_names: existing.group_names.clone(),
            policy_names: existing.policy_names.clone(),
            policies: BTreeMap::new(),
            groups: BTreeMap::new(),
            parents: BTreeMap::new(),
            boundary: None,
            plan: Self::default(),
        };
        planner.add_users();
        planner.add_people(&external);
        planner.add_unused();
        planner.report_external(&external);
        planner.plan
    }
}

struct Planner<'a> {
    export: &'a IamExport,
    destination: &'a IamDestination<'a>,
    existing: &'a Existing,
    memberships: BTreeMap<&'a str, Vec<&'a str>>,
    reading: Reading,
    user_names: Names,
    group_names: Names,
    policy_names: Names,
    /// What has been planned, by its name in MinIO, with its name here.
    policies: BTreeMap<&'a str, (String, Translation)>,
    groups: BTreeMap<&'a str, String>,
    parents: BTreeMap<&'a str, (String, Parent<'a>)>,
    /// The name of the policy that denies the account's other buckets.
    boundary: Option<String>,
    plan: Plan,
}

impl<'a> Planner<'a> {
    fn add_users(&mut self) {
        let export = self.export;
        for name in export.users.keys() {
            let added = if self.existing.user_names.is_taken(name) {
                Err(EXISTS.to_owned())
            } else {
                self.add_user(name)
            };
            self.report("user", name, added);
        }
        if let Some(root) = self.root_user()
            && export
                .service_accounts
                .values()
                .any(|account| account.parent == root)
        {
            let added = self.add_root(root);
            self.report("user", root, added);
        }
        for (id, account) in &export.service_accounts {
            if !account.is_of_directory() && !account.is_of_policy_claim() {
                let added = self.add_service_account(id, account);
                self.report("service account", id, added);
            }
        }
    }

    /// Plans the groups and policies that nobody uses. If the name of one is taken, it is skipped instead of renamed.
    fn add_unused(&mut self) {
        let export = self.export;
        for name in export.groups.keys() {
            let exists = self.existing.group_names.is_taken(name)
                && !self.groups.contains_key(name.as_str());
            let added = if exists {
                Err(EXISTS.to_owned())
            } else {
                self.add_group(name).map(drop)
            };
            self.report("group", name, added);
        }
        for name in export
            .policies
            .keys()
            .filter(|name| !BUILT_IN.contains(&name.as_str()))
        {
            let exists = self.existing.policy_names.is_taken(name)
                && !self.policies.contains_key(name.as_str());
            let added = if exists {
                Err(EXISTS.to_owned())
            } else {
                self.add_policy(name).map(drop)
            };
            self.report("policy", name, added);
        }
    }

    fn report_external(&mut self, external: &External<'a>) {
        let export = self.export;
        let mut has_past_sign_ins = false;
        let users: BTreeSet<_> = export
            .user_policies
            .keys()
            .chain(export.external_policies.keys())
            .collect();
        for name in users
            .into_iter()
            .filter(|name| !export.users.contains_key(*name) && !external.has_mapping(name))
        {
            // MinIO keeps the policies of each sign-in. It names those by a certificate or a plugin so, and the others by a hash.
            if matches!(name.split_once([':', '/']), Some(("tls" | "custom", _))) {
                let why = "it signs in with a certificate or through a plugin: give it a key, or a role with `ringfort role`";
                self.report("user", name, Err(why.to_owned()));
            } else {
                has_past_sign_ins = true;
            }
        }
        if has_past_sign_ins {
            let reason = "they need no import. With --oidc-policy-claim, a sign-in gives them the policies in their token";
            self.note("people", "from OpenID Connect without keys", reason);
        }
        for name in export
            .group_policies
            .keys()
            .filter(|name| !export.groups.contains_key(*name) && !external.has_mapping(name))
        {
            self.report("group", name, Err(EXTERNAL.to_owned()));
        }
        if let Some(root) = self
            .root_user()
            .filter(|root| !self.existing.key_ids.contains(*root))
        {
            let reason = "MinIO does not export its root user. If applications use that key, create it with `ringfort key create`";
            self.note("user", root, reason);
        }
    }

    /// The source's key works. So if it belongs to no exported user, it belongs to root. Other unknown parents may be former roots.
    fn root_user(&self) -> Option<&'a str> {
        let owner = match self
            .export
            .service_accounts
            .get(self.destination.source_key)
        {
            Some(account) if account.is_external() => return None,
            Some(account) => &account.parent,
            None => self.destination.source_key,
        };
        (!self.export.users.contains_key(owner)).then_some(owner)
    }

    fn add_user(&mut self, source: &'a str) -> Result<(), String> {
        let export = self.export;
        let user = &export.users[source];
        let groups = self.memberships.get(source).cloned().unwrap_or_default();
        let mut planned = self.with_mapping(export.user_policies.get(source))?;
        planned.policies.extend(self.boundary()?);
        for group in &groups {
            planned.groups.insert(
                self.add_group(group)
                    .map_err(|why| format!("its group {group}: {why}"))?,
            );
        }
        if planned.groups.len() > LINKS_MAX {
            return Err(format!("a user can be in at most {LINKS_MAX} groups"));
        }
        let mappings = groups
            .iter()
            .filter_map(|group| export.group_policies.get(*group))
            .chain(export.user_policies.get(source));
        let (names, policies): (Vec<_>, Vec<_>) = mappings
            .flat_map(Mapping::names)
            .filter_map(|name| self.policies.get(name))
            .map(|(name, policy)| (name, policy))
            .unzip();
        let name = self.user_names.claim(source)?;
        let is_renamed = name != source;
        if is_renamed
            && names
                .iter()
                .any(|name| uses_user_name(&self.plan.policies[*name]))
        {
            return Err("its policies depend on its name, which is invalid here or differs from another only in case".to_owned());
        }
        let lost = self.lost_rights(source, &groups);
        let mut parent = Parent {
            is_enabled: user.status.is_enabled(),
            is_renamed,
            groups,
            listings: Listings::default(),
        };
        for policy in policies {
            parent.listings.add(policy.listings);
        }
        if parent.is_enabled {
            self.plan.report.omissions.extend(lost);
        }
        let terms = KeyTerms {
            is_inactive: !parent.is_enabled,
            ..KeyTerms::default()
        };
        let key = PlannedKey::new(source, &user.secret_key, terms, self.existing);
        self.report(
            "the key of user",
            source,
            key.map(|key| drop(planned.keys.insert(source.to_owned(), key))),
        );
        self.plan.report.users += 1;
        self.insert_user(source, name, planned, parent);
        Ok(())
    }

    /// What a user with these groups could do in MinIO, although no single policy says so.
    fn lost_rights(&self, user: &str, groups: &[&str]) -> Option<Omission> {
        let (export, item) = (self.export, format!("user {user}"));
        let (enabled, disabled): (Vec<&str>, Vec<&str>) = groups
            .iter()
            .copied()
            .partition(|it| export.groups[*it].status.is_enabled());
        let group = disabled.first()?;
        let mut mappings = enabled
            .iter()
            .filter_map(|it| export.group_policies.get(*it))
            .chain(export.user_policies.get(user));
        let has_other_rights = mappings.any(|it| it.names().next().is_some());
        let is_as_in_minio = self.destination.release.is_some_and(|it| {
            it.starts_with(|c: char| c.is_ascii_digit()) && it >= DISABLED_GROUPS_DENY_SINCE
        });
        let reason = format!(
            "it is denied everything here, because its group {group} is disabled. Before {DISABLED_GROUPS_DENY_SINCE}, MinIO \
                 may have left it its other policies: to give those back, remove it from the group"
        );
        (has_other_rights && !is_as_in_minio).then(|| Omission::skipped(&item, reason))
    }

    /// A user without a key of its own, to hold root's service accounts.
    fn add_root(&mut self, source: &'a str) -> Result<(), String> {
        let mut actions = vec!["s3:*"];
        if self.reading.shares_account {
            let reason = "its service accounts cannot use `mc admin`, because the account also has other buckets or identities";
            self.note("user", source, reason);
        } else {
            actions.push("iam:*");
        }
        let planned = PlannedIdentity {
            inline: vec![json!({"Effect": "Allow", "Action": actions, "Resource": "*"})],
            policies: self.boundary()?.into_iter().collect(),
            ..PlannedIdentity::default()
        };
        let name = self.user_names.claim(source)?;
        let parent = Parent {
            is_enabled: true,
            is_renamed: name != source,
            groups: Vec::new(),
            listings: Listings::default(),
        };
        self.insert_user(source, name, planned, parent);
        Ok(())
    }

    fn insert_user(
        &mut self,
        source: &'a str,
        name: String,
        planned: PlannedIdentity,
        parent: Parent<'a>,
    ) {
        self.note_name("user", source, &name);
        self.plan.users.insert(name.clone(), planned);
        self.parents.insert(source, (name, parent));
    }

    fn add_service_account(&mut self, id: &str, account: &ServiceAccount) -> Result<(), String> {
        if account.is_external() {
            return Err(EXTERNAL.to_owned());
        }
        let Some((user, parent)) = self.parents.get(account.parent.as_str()).cloned() else {
            let is_exported = self.export.users.contains_key(&account.parent);
            let advice = if is_exported {
                ""
            } else {
                ". If that is MinIO's root user, import with its key"
            };
            return Err(format!(
                "its user {} is not imported{advice}",
                account.parent
            ));
        };
        self.add_key(id, account, &user, &parent)
    }

    fn add_key(
        &mut self,
        id: &str,
        account: &ServiceAccount,
        user: &str,
        parent: &Parent<'_>,
    ) -> Result<(), String> {
        if self.export.users.contains_key(id) {
            return Err("a user has the same key id".to_owned());
        }
        let mut terms = service_terms(
            account,
            parent,
            self.reading,
            &format!("service account {id}"),
            &mut self.plan.report.omissions,
        )?;
        if self.root_user() == Some(account.parent.as_str()) {
            terms.notes.get_or_insert_default().parent = Some(account.parent.clone());
        }
        let keys = &mut self.plan.users.entry(user.to_owned()).or_default().keys;
        if keys.len() >= KEYS_MAX {
            return Err(format!("a user can have at most {KEYS_MAX} access keys"));
        }
        keys.insert(
            id.to_owned(),
            PlannedKey::new(id, &account.secret_key, terms, self.existing)?,
        );
        self.plan.report.service_accounts += 1;
        Ok(())
    }

    fn add_group(&mut self, source: &'a str) -> Result<String, String> {
        if let Some(name) = self.groups.get(source) {
            return Ok(name.clone());
        }
        let mut planned = self.with_mapping(self.export.group_policies.get(source))?;
        let name = self.group_names.claim(source)?;
        if !self.export.groups[source].status.is_enabled() {
            planned.inline.push(document::deny_all(DISABLED_GROUP_SID));
            self.note(
                "group",
                source,
                "it is disabled, so its members are denied everything",
            );
        }
        self.note_name("group", source, &name);
        self.plan.report.groups += 1;
        self.plan.groups.insert(name.clone(), planned);
        self.groups.insert(source, name.clone());
        Ok(name)
    }

    fn with_mapping(&mut self, mapping: Option<&'a Mapping>) -> Result<PlannedIdentity, String> {
        self.with_policies(mapping.into_iter().flat_map(Mapping::names))
    }

    /// Like MinIO, this ignores the names of deleted policies.
    fn with_policies(
        &mut self,
        names: impl Iterator<Item = &'a str>,
    ) -> Result<PlannedIdentity, String> {
        let (export, mut planned) = (self.export, PlannedIdentity::default());
        for name in names.filter(|name| export.policies.contains_key(*name)) {
            planned.policies.insert(
                self.add_policy(name)
                    .map_err(|why| format!("its policy {name}: {why}"))?,
            );
        }
        // One place is kept for the boundary.
        if planned.policies.len() >= LINKS_MAX {
            return Err(format!("it has {LINKS_MAX} or more policies"));
        }
        Ok(planned)
    }

    fn add_policy(&mut self, source: &'a str) -> Result<String, String> {
        if let Some((name, _)) = self.policies.get(source) {
            return Ok(name.clone());
        }
        let name = self.policy_names.claim(source)?;
        self.note_name("policy", source, &name);
        let mut omissions = Vec::new();
        let translation = self.translate(source, &mut omissions);
        self.plan.report.omissions.append(&mut omissions);
        self.plan.report.policies += 1;
        let written = self.export.policies[source].to_string();
        if written.len() <= POLICY_BYTES_MAX {
            self.plan.sources.insert(name.clone(), written);
        }
        self.plan
            .policies
            .insert(name.clone(), translation.document());
        self.policies.insert(source, (name.clone(), translation));
        Ok(name)
    }

    fn translate(&self, source: &str, omissions: &mut Vec<Omission>) -> Translation {
        let (written, item) = (&self.export.policies[source], format!("policy {source}"));
        let translation =
            Translation::new(written, Holder::Identity, self.reading, &item, omissions);
        omissions.extend(translation.silo_note(&item));
        translation
    }

    /// A policy for "all buckets" meant MinIO's, not those that the account already has.
    fn boundary(&mut self) -> Result<Option<String>, String> {
        if self.boundary.is_some() || self.existing.other_buckets.is_empty() {
            return Ok(self.boundary.clone());
        }
        let text = boundary::write(boundary::ONLY, &self.existing.other_buckets)
            .or_else(|| boundary::write(boundary::ALL_BUT, &self.destination.all_buckets()))
            .ok_or(
                "the account has too many other buckets to deny them: import into a new account",
            )?;
        let name = self.policy_names.claim(boundary::NAME)?;
        let denied = Vec::from_iter(self.existing.other_buckets.clone()).join(", ");
        let reason = format!(
            "added to every imported user: it denies the account's buckets that did not come from this source: {denied}"
        );
        self.note("policy", &name, &reason);
        self.plan.policies.insert(name.clone(), text);
        self.boundary = Some(name);
        Ok(self.boundary.clone())
    }
}
