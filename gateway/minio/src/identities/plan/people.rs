//! Plans the people from LDAP and OpenID Connect, and the directory's groups. Pure.
//!
//! Their keys stay paused until the provider has confirmed them. Anybody can also sign in later, and get the rights of an imported
//! group. So a person or a group whose denials are in doubt arrives with a denial of everything, instead of being left out.

use super::{PlannedIdentity, Planner};
use crate::IamExport;
use crate::export::{Mapping, ServiceAccount};
use crate::identities::keys::{Parent, uses_user_name};
use crate::identities::{DISABLED_GROUP_SID, boundary};
use crate::policy::{Listings, Translation, built_in, document};
use ringfort_access::oidc::Issuer;
use ringfort_catalog::identity_rules::substitute_policy_name;
use ringfort_catalog::{GroupLink, PERSON_GROUPS_MAX, Person, Provider, dn_key, dn_name};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

/// What the export has about a person, or about a group of the directory.
#[derive(Default)]
struct Exported<'a> {
    /// Its name in the report.
    name: &'a str,
    /// The names of its policies: one set for each spelling of its DN that has other policies.
    policies: BTreeSet<BTreeSet<&'a str>>,
    keys: Vec<(&'a str, &'a ServiceAccount)>,
}

/// The export's identities that belong to a provider. Those of the directory are by the key of their DN.
#[derive(Default)]
pub(super) struct External<'a> {
    groups: BTreeMap<String, Exported<'a>>,
    of_directory: BTreeMap<String, Exported<'a>>,
    /// By MinIO's hash of their issuer and subject.
    of_openid: BTreeMap<&'a str, Exported<'a>>,
}

impl<'a> Exported<'a> {
    fn policy_names(&self) -> impl Iterator<Item = &'a str> {
        self.policies.iter().flatten().copied()
    }

    fn claim(&self, name: &str) -> Option<&'a str> {
        self.keys
            .iter()
            .find_map(|(_, key)| key.claims[name].as_str())
    }

    fn groups(&self) -> BTreeSet<&'a str> {
        let groups = self
            .keys
            .iter()
            .flat_map(|(_, key)| key.groups.iter().flatten());
        groups.map(String::as_str).collect()
    }
}

impl<'a> External<'a> {
    pub(super) fn new(export: &'a IamExport) -> Self {
        let mut external = Self::default();
        let add = |all: &mut BTreeMap<String, Exported<'a>>,
                   (dn, mapping): (&'a String, &'a Mapping)| {
            let names = mapping
                .names()
                .filter(|it| export.policies.contains_key(*it));
            let names = BTreeSet::from_iter(names);
            if let Some(key) = dn_key(dn).filter(|_| !names.is_empty()) {
                let exported = all.entry(key).or_default();
                exported.name = dn;
                exported.policies.insert(names);
            }
        };
        for mapping in &export.group_policies {
            if !export.groups.contains_key(mapping.0) {
                add(&mut external.groups, mapping);
            }
        }
        // Older releases of MinIO store the policies of people among those of users.
        for mapping in export.user_policies.iter().chain(&export.external_policies) {
            if !export.users.contains_key(mapping.0) {
                add(&mut external.of_directory, mapping);
            }
        }
        for (id, key) in &export.service_accounts {
            let exported = match dn_key(&key.parent) {
                Some(dn) if key.is_of_directory() => external.of_directory.entry(dn).or_default(),
                _ if key.is_of_policy_claim() => external.of_openid.entry(&key.parent).or_default(),
                _ => continue,
            };
            exported.name = &key.parent;
            exported.keys.push((id, key));
        }
        external
    }

    /// Whether [`Planner::add_people`] deals with the policies that MinIO has stored under this name.
    pub(super) fn has_mapping(&self, name: &str) -> bool {
        dn_key(name).is_some() || self.of_openid.contains_key(name)
    }
}

impl<'a> Planner<'a> {
    pub(super) fn add_people(&mut self, external: &External<'a>) {
        let mut obstacle: Option<String> = None;
        for group in external.groups.values() {
            let added = obstacle
                .clone()
                .map_or_else(|| self.add_linked_group(group), Err);
            if added.is_err() && obstacle.is_none() {
                // The other groups would give its members rights without its denials.
                obstacle = Some(format!(
                    "the group {} is missing, so no group is linked",
                    group.name
                ));
                self.plan.groups.values_mut().for_each(|it| it.link = None);
            }
            self.report("group", group.name, added);
        }
        for person in external.of_directory.values() {
            let add = || self.add_from_directory(person, external);
            let added = obstacle.clone().map_or_else(add, Err);
            self.report_person(person, added);
        }
        for person in external.of_openid.values() {
            let added = self.add_from_openid(person);
            self.report_person(person, added);
        }
        self.prepare_for_newcomers();
        self.report_providers();
    }

    /// An export lacks the people from OpenID Connect who have no key. Their first sign-in attaches the boundary, if their claim names
    /// a policy of this import. So the boundary and MinIO's built-in policies must arrive, even if no user has them. So must a built-in
    /// policy that somebody has replaced, or a sign-in would create the original.
    fn prepare_for_newcomers(&mut self) {
        let config = self.destination.people;
        let has_claim = (config.openid.as_ref()).is_some_and(|it| it.policy_claim.is_some());
        if !has_claim || config.account != self.destination.account {
            return;
        }
        let is_exposed = !self.existing.other_buckets.is_empty();
        if is_exposed {
            let added = self.boundary().map(drop);
            self.report("policy", boundary::NAME, added);
        }
        for name in built_in::NAMES {
            let needs_boundary =
                is_exposed && ["readonly", "readwrite", "writeonly"].contains(&name);
            if self.export.policies.contains_key(name)
                && self.policy_names.is_free(name)
                && (needs_boundary || self.is_replaced(name))
            {
                let added = self.add_policy(name).map(drop);
                self.report("policy", name, added);
            }
        }
    }

    /// Whether the export's policy of this name differs in its effect from the built-in one.
    fn is_replaced(&self, name: &str) -> bool {
        let effect = |policy: &Value| Translation::of_stored(policy).statements;
        let original = built_in::source(name).and_then(|it| it.parse::<Value>().ok());
        original.as_ref().map(effect) != self.export.policies.get(name).map(effect)
    }

    fn add_linked_group(&mut self, group: &Exported<'a>) -> Result<(), String> {
        let link = GroupLink::Ldap(group.name.to_owned());
        let planned = match self.existing.links.get(&link.key()) {
            Some(linked) if self.denials(group).is_empty() => {
                let why = format!("the group {linked} already links to it, and stays as it is");
                self.report("group", group.name, Err(why));
                return Ok(());
            }
            _ => self.with_own_policies("group", group),
        };
        let name = self
            .group_names
            .claim(&dn_name(group.name).unwrap_or_default())?;
        self.note(
            "group",
            group.name,
            &format!("the group {name} links to it"),
        );
        self.plan.report.groups += 1;
        let link = Some(link);
        self.plan
            .groups
            .insert(name, PlannedIdentity { link, ..planned });
        Ok(())
    }

    fn add_from_directory(
        &mut self,
        exported: &Exported<'a>,
        external: &External<'a>,
    ) -> Result<(), String> {
        // MinIO keeps the name as the person has typed it, and only along with a key.
        let typed = exported.claim("ldapUsername");
        let is_login = |it: &String| match typed {
            Some(typed) => typed.eq_ignore_ascii_case(it),
            None => exported.name.to_ascii_lowercase().starts_with("uid="),
        };
        let login = dn_name(exported.name).filter(is_login);
        let login = login.unwrap_or_else(|| typed.unwrap_or_default().to_owned());
        let groups = exported.groups();
        let person = Person {
            dn: exported
                .claim("ldapActualUser")
                .unwrap_or(exported.name)
                .to_owned(),
            groups: groups
                .iter()
                .take(PERSON_GROUPS_MAX)
                .map(|&it| it.to_owned())
                .collect(),
            ..Person::unconfirmed(Provider::Ldap, None, login)
        };
        let (name, person) = self.name_person(person, exported)?;
        let planned = self.with_own_policies("user", exported);
        let linked = groups
            .iter()
            .filter_map(|it| external.groups.get(&dn_key(it)?));
        let policies = linked.chain([exported]).flat_map(Exported::policy_names);
        self.insert_person(exported, name, person, planned, &Vec::from_iter(policies));
        Ok(())
    }

    /// The policies stay in the person's record, so that the claim of their next token replaces them.
    fn add_from_openid(&mut self, exported: &Exported<'a>) -> Result<(), String> {
        let export = self.export;
        let issuer = Issuer::parse(exported.claim("iss").unwrap_or_default(), true)?;
        let subject = exported.claim("sub").ok_or("its keys name no subject")?;
        let mut policies = match export.external_policies.get(exported.name) {
            Some(mapping) => Vec::from_iter(mapping.names()),
            None => exported
                .claim("policy")
                .unwrap_or_default()
                .split(',')
                .collect(),
        };
        policies.retain(|it| export.policies.contains_key(*it));
        let mut names = BTreeSet::new();
        for policy in &policies {
            let name = self.add_policy(policy)?;
            if name != *policy && name != substitute_policy_name(policy) {
                return Err(format!(
                    "its tokens name the policy {policy}, which is another one here"
                ));
            }
            if uses_user_name(&self.plan.policies[&name]) {
                return Err(format!(
                    "its policy {policy} depends on its name, which is different here"
                ));
            }
            names.insert(name);
        }
        let provider = Provider::OpenId(issuer.name().to_owned());
        let login = exported.claim("email").unwrap_or(subject).to_owned();
        let person = Person {
            policies: Vec::from_iter(names),
            ..Person::unconfirmed(provider, Some(subject.to_owned()), login)
        };
        let planned = PlannedIdentity {
            policies: self.boundary()?.into_iter().collect(),
            ..PlannedIdentity::default()
        };
        let (name, person) = self.name_person(person, exported)?;
        self.insert_person(exported, name, person, planned, &policies);
        Ok(())
    }

    /// The name of the user that an earlier attempt has created for a person, or else a free one.
    fn name_person(
        &mut self,
        mut person: Person,
        exported: &Exported<'a>,
    ) -> Result<(String, Person), String> {
        if let Some(user) = self.existing.user_of(&person) {
            if user.path == self.destination.path() {
                return Ok((user.name.clone(), person));
            }
            // That user gets the rights of the imported groups, which these denials have limited.
            let denials = self.denials(exported);
            self.plan
                .denials
                .extend((!denials.is_empty()).then(|| (user.name.clone(), denials)));
            return Err(format!(
                "the person already has the user {}, which gets none of their keys and policies, but their denials",
                user.name
            ));
        }
        if person.provider == Provider::Ldap && !self.user_names.is_free(&person.login) {
            // The user is then named by a hash. The directory gives the login again.
            person.login.clear();
        }
        let free = person
            .user_names()
            .into_iter()
            .find(|it| self.user_names.is_free(it));
        let name = self.user_names.claim(&free.ok_or(super::EXISTS)?)?;
        Ok((name, person))
    }

    /// The translated denials of a person or a group of the directory.
    fn denials(&self, exported: &Exported<'a>) -> Vec<Value> {
        let translate = |name| self.translate(name, &mut Vec::new()).statements;
        let mut statements = Vec::from_iter(exported.policy_names().flat_map(translate));
        statements.retain(|it| it["Effect"] == "Deny");
        statements
    }

    /// The boundary goes to groups too, because people who sign in later have no imported user.
    fn with_own_policies(&mut self, kind: &str, exported: &Exported<'a>) -> PlannedIdentity {
        let planned = self
            .with_policies(exported.policy_names())
            .and_then(|mut planned| {
                planned.policies.extend(self.boundary()?);
                Ok(planned)
            });
        let doubt = match &planned {
            Err(why) => why.clone(),
            Ok(_) if self.export.may_lack_denials => {
                "an unreadable document may hold a denial".to_owned()
            }
            Ok(_) if exported.policies.len() > 1 => {
                "spellings of its DN have different policies".to_owned()
            }
            Ok(_) => return planned.unwrap_or_default(),
        };
        let reason = format!(
            "{doubt}, so its inline policy `minio` denies everything: check its policies, and then delete that one"
        );
        self.skip(kind, exported.name, &reason);
        PlannedIdentity {
            inline: vec![document::deny_all(DISABLED_GROUP_SID)],
            ..planned.unwrap_or_default()
        }
    }

    /// `policies`: all that the person had in MinIO.
    fn insert_person(
        &mut self,
        exported: &Exported<'a>,
        name: String,
        person: Person,
        planned: PlannedIdentity,
        policies: &[&str],
    ) {
        let is_of_directory = person.provider == Provider::Ldap;
        let mut parent = Parent {
            is_enabled: is_of_directory || !self.export.may_lack_denials,
            is_renamed: !is_of_directory,
            groups: exported.groups().into_iter().collect(),
            listings: Listings::default(),
        };
        for (_, policy) in policies.iter().filter_map(|it| self.policies.get(it)) {
            parent.listings.add(policy.listings);
        }
        self.note("user", exported.name, &format!("named {name} here"));
        self.plan.report.users += 1;
        let person = Some(person);
        self.plan
            .users
            .insert(name.clone(), PlannedIdentity { person, ..planned });
        for &(id, key) in &exported.keys {
            let added = self.add_key(id, key, &name, &parent);
            self.report("service account", id, added);
        }
    }

    fn report_person(&mut self, person: &Exported<'a>, added: Result<(), String>) {
        for (id, _) in person.keys.iter().filter(|_| added.is_err()) {
            let why = format!("its user {} is not imported", person.name);
            self.report("service account", id, Err(why));
        }
        self.report("user", person.name, added);
    }

    /// Says what confirms the imported people. It is a loss if this process cannot.
    fn report_providers(&mut self) {
        let (config, account) = (self.destination.people, self.destination.account);
        let people = self.plan.users.values().filter_map(|it| it.person.as_ref());
        let links = self.plan.groups.values().filter(|it| it.link.is_some());
        let providers = people
            .map(|it| it.provider.clone())
            .chain(links.map(|_| Provider::Ldap));
        for (name, provider) in BTreeMap::from_iter(providers.map(|it| (it.to_string(), it))) {
            let (until, missing) = match provider {
                Provider::Ldap => (
                    "the directory confirms their owner and groups, which the import and then each check ask for. `${ldap:username}` \
                     is now the directory's spelling, and the account's other linked groups count too",
                    config.ldap.is_none().then_some("--ldap-url"),
                ),
                Provider::OpenId(_) => (
                    "their owner signs in, and then last for the period of --oidc-keys-last",
                    (config.openid.as_ref())
                        .filter(|it| it.issuer.name() == name || it.issuer.is_located())
                        .is_none_or(|it| it.policy_claim.is_none())
                        .then_some("that --oidc-issuer, and --oidc-policy-claim"),
                ),
            };
            let reason = format!("their keys are paused until {until}");
            self.note("people from", &name, &reason);
            if let Some(flags) = missing {
                let reason = format!(
                    "they cannot sign in or use their keys until the gateways have {flags}"
                );
                self.skip("people from", &name, &reason);
            }
            if config.account != account {
                let reason = format!(
                    "only the account {} has people, so their keys stay paused: import into that one, or give the gateways \
                     --people-account {account}",
                    config.account
                );
                self.skip("people from", &name, &reason);
            }
        }
    }
}
