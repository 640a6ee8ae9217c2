//! What the account has before an import is applied.

use super::IamDestination;
use super::names::Names;
use ringfort_catalog::{
    Catalog, CatalogError, GroupLink, Identity, IdentityKind, ManagedPolicy, POLICIES_MAX, Person,
    Provider, count_max, dn_key, name_bytes_max,
};
use std::collections::{BTreeMap, BTreeSet};

pub(super) struct Existing {
    /// What an earlier attempt of the same import has created.
    pub(super) own_users: Vec<Identity>,
    pub(super) own_groups: Vec<Identity>,
    pub(super) own_policies: BTreeMap<String, ManagedPolicy>,
    /// What belongs to others.
    pub(super) user_names: Names,
    pub(super) group_names: Names,
    pub(super) policy_names: Names,
    pub(super) key_ids: BTreeSet<String>,
    pub(super) other_buckets: BTreeSet<String>,
    /// Whether the account has users, groups or roles of others.
    pub(super) has_other_identities: bool,
    /// The keys of their groups' links, each with a group's name.
    pub(super) links: BTreeMap<GroupLink, String>,
    /// The users of all people, by [`person_key`]. Their names count as taken, so that no local user replaces one.
    people: BTreeMap<(String, String), Identity>,
}

/// An export knows a person from the directory only by their DN.
fn person_key(person: &Person) -> (String, String) {
    let id = match person.provider {
        Provider::Ldap => dn_key(&person.dn),
        Provider::OpenId(_) => person.subject.clone(),
    };
    (person.provider.to_string(), id.unwrap_or_default())
}

impl Existing {
    pub(super) fn user_of(&self, person: &Person) -> Option<&Identity> {
        self.people.get(&person_key(person))
    }

    pub(super) async fn read(
        catalog: &Catalog,
        destination: &IamDestination<'_>,
    ) -> Result<Self, CatalogError> {
        let (account, path) = (destination.account, destination.path());
        let users = catalog.identities(account, IdentityKind::User).await?;
        let groups = catalog.identities(account, IdentityKind::Group).await?;
        let policies = catalog.managed_policies(account).await?;
        let mut keys = catalog.list_keys().await?;
        let buckets = catalog.list_buckets().await?;

        let roles = catalog.identities(account, IdentityKind::Role).await?;
        let has_other_identities = users
            .iter()
            .chain(&groups)
            .chain(&roles)
            .any(|it| it.path != path);

        let (mut people, mut links) = (BTreeMap::new(), BTreeMap::new());
        for user in &users {
            people.extend(user.person()?.map(|it| (person_key(&it), user.clone())));
        }
        for group in groups.iter().filter(|it| it.path != path) {
            links.extend(
                group
                    .group_links()?
                    .iter()
                    .map(|it| (it.key(), group.name.clone())),
            );
        }

        let split = |kind, all: Vec<Identity>| {
            let (own, others): (Vec<_>, Vec<_>) = all.into_iter().partition(|it| it.path == path);
            (
                own,
                Names::new(
                    others.iter().map(|it| it.name.as_str()),
                    count_max(kind),
                    name_bytes_max(kind),
                ),
            )
        };
        let (own_users, mut user_names) = split(IdentityKind::User, users);
        for user in people.values() {
            user_names.reserve(&user.name);
        }
        let (own_groups, group_names) = split(IdentityKind::Group, groups);
        let (own_policies, policies): (Vec<_>, Vec<_>) =
            policies.into_iter().partition(|it| it.path == path);
        let policy_names = policies.iter().map(|it| it.name.as_str());

        let own_ids: BTreeSet<_> = own_users.iter().map(|user| &user.id).collect();
        keys.retain(|key| {
            key.terms
                .user
                .as_ref()
                .is_none_or(|user| !own_ids.contains(&user.id))
        });
        // Policies know a standalone key as the user of its name.
        for key in keys
            .iter()
            .filter(|key| key.owner == account && key.terms.user.is_none())
        {
            user_names.reserve(key.user_name().rsplit('/').next().unwrap_or_default());
        }
        let imported = destination.all_buckets();
        let buckets = buckets
            .iter()
            .filter(|it| it.owner == account)
            .map(|it| it.name.as_str().to_owned());
        Ok(Self {
            own_users,
            own_groups,
            own_policies: own_policies
                .into_iter()
                .map(|it| (it.name.clone(), it))
                .collect(),
            user_names,
            group_names,
            policy_names: Names::new(
                policy_names,
                POLICIES_MAX,
                name_bytes_max(IdentityKind::Group),
            ),
            key_ids: keys.into_iter().map(|key| key.id).collect(),
            other_buckets: buckets.filter(|name| !imported.contains(name)).collect(),
            has_other_identities,
            links,
            people,
        })
    }
}
