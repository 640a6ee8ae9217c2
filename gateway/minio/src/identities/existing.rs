//! What the account has before an import is applied.

use super::IamDestination;
use super::names::Names;
use ringfort_catalog::{
    Catalog, CatalogError, Identity, IdentityKind, ManagedPolicy, POLICIES_MAX, count_max,
    name_bytes_max,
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
}

impl Existing {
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
        })
    }
}
