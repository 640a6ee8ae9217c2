//! Reads a store into a [`Setup`].

use crate::Store;
use crate::bucket::BucketSetup;
use crate::error::SetupError;
use crate::item::{Fields, Item, Items, Kind, fields};
use crate::model::{
    Account, BUILT_IN_POLICY, Identity, Key, ManagedPolicy, RateLimit, Remote, Setup, Target, Tier,
};
use crate::parallel::in_parallel;
use crate::policy::document_of;
use crate::values::Secret;
use futures_util::FutureExt as _;
use ringfort_catalog::{
    AccessKey, AllowedAccounts, Bucket, Catalog, CatalogError, Definition, IdentityKind,
    IdentityRef,
};
use ringfort_notify::StoredTarget;
use ringfort_policy::{Policy, PrincipalName};
use ringfort_replication::{SITE_REMOTE, StoredRemote};
use ringfort_s3::time::iso8601;
use ringfort_wire::task::boxed;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// A store's set-up, with its secrets. It is read item by item, so it is no single moment's.
#[derive(Default)]
pub struct Snapshot {
    /// The set-up.
    pub setup: Setup,
    /// What it lacks, or would do differently in another store.
    pub warnings: Vec<String>,
    /// The policies that name a former holder of a name that is in use again. In a file, they would apply to the present holder.
    pub namesakes: Vec<String>,
    /// The buckets that hold objects, of those that a plan would remove.
    pub occupied: BTreeSet<String>,
    /// The principals in bucket and trust policies that are not bound to whoever has their name now. See [`principal_key`].
    pub(crate) stale: BTreeMap<Item, BTreeSet<String>>,
    /// The users and keys of people from a provider, which are no part of the set-up. A user has the names of its own groups and
    /// managed policies.
    pub(crate) people: Items,
}

/// Tells principals apart. Names ignore case.
pub(crate) fn principal_key(principal: &PrincipalName) -> String {
    principal.arn().to_ascii_lowercase()
}

/// The principal that a user or a role is.
pub(crate) fn principal_of(item: &Item) -> Option<PrincipalName> {
    let (account, name) = (item.account.clone(), item.name.clone());
    match item.kind {
        Kind::User => Some(PrincipalName::User(account, name)),
        Kind::Role => Some(PrincipalName::Role(account, name)),
        _ => None,
    }
}

impl Store {
    /// Reads all that is set up.
    ///
    /// # Errors
    /// If the catalog cannot be read.
    #[boxed]
    pub async fn read(&self) -> Result<Snapshot, SetupError> {
        // Without a lost group or policy, the set-up would give its users what it denies them.
        let catalog = &self.catalog.with_whole_lists();
        let mut reader = Reader::default();
        for name in catalog.kms().key_names().await? {
            if !name.is_master() {
                reader.found.setup.kms_keys.insert(name.to_string());
            }
        }
        reader.read_definitions(catalog).await?;
        for account in catalog.accounts_with_identities().await? {
            reader.read_identities(catalog, &account).await?;
        }
        for (name, quota, limit) in catalog.account_limits().await? {
            let account = reader.account(&name);
            account.quota = (!quota.is_none()).then(|| quota.into());
            account.rate_limit = (!limit.is_none()).then(|| RateLimit::of(limit, None));
        }
        let default = catalog.default_compression().await?;
        reader.found.setup.default_compression = default.map(|it| it.to_string());
        let mut buckets = catalog.list_buckets().await?;
        // No file declares a kept copy, so none may prune it.
        buckets.retain(|it| it.kept.is_none());
        let tags = buckets.iter().map(|it| catalog.bucket_tags(it).boxed());
        let tags = in_parallel(tags.collect()).await;
        for (bucket, tags) in buckets.iter().zip(tags) {
            match tags {
                Err(CatalogError::NoSuchBucket) => {}
                tags => {
                    let mut setup = BucketSetup::of(bucket, &tags?);
                    // A file that left it out would give the bucket the default.
                    setup.compression = (setup.compression).or(default.map(|_| "off".to_owned()));
                    reader.add_bucket(bucket, setup);
                }
            }
        }
        let buckets = buckets.iter().map(|it| (it.name.as_str(), it)).collect();
        for key in catalog.list_keys_with_secrets().await? {
            reader.add_key(key, &buckets);
        }
        Ok(reader.finish())
    }
}

#[derive(Default)]
struct Reader {
    found: Snapshot,
    /// The present names of groups, policies and users, by account and id.
    names: BTreeMap<(String, String), String>,
    /// The ids of users and roles, by [`principal_key`].
    holders: BTreeMap<String, String>,
    /// The ids that policies have bound, by the same.
    bindings: Vec<(Item, String, String)>,
}

impl Reader {
    fn account(&mut self, name: &str) -> &mut Account {
        let accounts = &mut self.found.setup.accounts;
        accounts.entry(name.to_owned()).or_default()
    }

    #[boxed]
    async fn read_definitions(&mut self, catalog: &Catalog) -> Result<(), CatalogError> {
        let Snapshot {
            setup, warnings, ..
        } = &mut self.found;
        let target = |it: StoredTarget, accounts| Target::of(it.0, accounts);
        setup.targets = definitions(catalog, warnings, target).await?;
        let remote = |it: StoredRemote, accounts| Remote::of(it.0, accounts);
        setup.remotes = definitions(catalog, warnings, remote).await?;
        setup.remotes.remove(SITE_REMOTE);
        setup.tiers = definitions(catalog, warnings, Tier::of).await?;
        Ok(())
    }

    #[boxed]
    async fn read_identities(
        &mut self,
        catalog: &Catalog,
        account: &str,
    ) -> Result<(), CatalogError> {
        for policy in catalog.managed_policies(account).await? {
            let described = ManagedPolicy {
                document: Some(document_of(policy.document())),
                description: Some(policy.description),
                path: Some(policy.path),
                tags: Some(policy.tags.into_iter().collect()),
            };
            let name = policy.name;
            self.account(account)
                .policies
                .insert(name.clone(), described);
            self.names.insert((account.to_owned(), policy.id), name);
        }
        for group in catalog.identities(account, IdentityKind::Group).await? {
            let mut described = self.describe(Kind::Group, &group);
            let links = group.group_links()?;
            described.links = Some(links.iter().map(ToString::to_string).collect());
            self.account(account).groups.insert(group.name, described);
        }
        for user in catalog.identities(account, IdentityKind::User).await? {
            let mut described = self.describe(Kind::User, &user);
            let Some(person) = user.person()? else {
                self.account(account).users.insert(user.name, described);
                continue;
            };
            for claimed in &person.policies {
                let link = catalog.claimed_policy(account, &person, claimed).await?;
                let name = link.and_then(|it| self.name_of(account, &it));
                described.policies.get_or_insert_default().extend(name);
            }
            let item = Item::new(Kind::User, account, &user.name);
            self.found.people.insert(item, fields(&described));
        }
        for role in catalog.identities(account, IdentityKind::Role).await? {
            let (terms, shared) = (role.role_terms()?, role.shared_limit()?);
            self.note_bindings(&Item::new(Kind::Role, account, &role.name), &role.trust()?);
            let described = Identity {
                trust: Some(document_of(&terms.trust)),
                max_session_s: Some(terms.session_max_s),
                description: Some(terms.description),
                rate_limit: shared.map(|it| RateLimit::of(it.limit, Some(it.holder))),
                ..self.describe(Kind::Role, &role)
            };
            self.account(account).roles.insert(role.name, described);
        }
        Ok(())
    }

    /// What users, groups and roles have in common. Links to what is gone are left out: they grant nothing.
    fn describe(&mut self, kind: Kind, identity: &ringfort_catalog::Identity) -> Identity {
        let (account, name, id) = (&identity.account, &identity.name, &identity.id);
        self.names
            .insert((account.clone(), id.clone()), name.clone());
        if let Some(principal) = principal_of(&Item::new(kind, account, name)) {
            self.holders.insert(principal_key(&principal), id.clone());
        }
        let policies = identity
            .attached
            .iter()
            .filter_map(|link| match link.is_of_aws() {
                true => Some(format!("{BUILT_IN_POLICY}{}", link.name)),
                false => self.name_of(account, link),
            });
        let groups = identity.groups.iter();
        let inline = identity.inline.iter();
        Identity {
            policies: Some(policies.collect()),
            inline_policies: Some(
                inline
                    .map(|(name, it)| (name.clone(), document_of(it)))
                    .collect(),
            ),
            path: Some(identity.path.clone()),
            tags: Some(identity.tags.iter().cloned().collect()),
            groups: Some(groups.filter_map(|it| self.name_of(account, it)).collect()),
            ..Identity::default()
        }
    }

    fn name_of(&self, account: &str, link: &IdentityRef) -> Option<String> {
        self.names
            .get(&(account.to_owned(), link.id.clone()))
            .cloned()
    }

    fn note_bindings(&mut self, item: &Item, policy: &Policy) {
        for (arn, id) in policy.bindings() {
            self.bindings
                .push((item.clone(), arn.to_ascii_lowercase(), id.clone()));
        }
    }

    fn add_bucket(&mut self, bucket: &Bucket, described: BucketSetup) {
        let item = Item::new(Kind::Bucket, &bucket.owner, bucket.name.as_str());
        if bucket.is_closed() {
            let warning = format!("the {item} is left out, because it is being imported or cloned");
            self.found.warnings.push(warning);
            return;
        }
        if let Some(policy) = &bucket.policy {
            self.note_bindings(&item, &policy.rules);
        }
        self.account(&bucket.owner)
            .buckets
            .insert(item.name, described);
    }

    fn add_key(&mut self, key: AccessKey, buckets: &BTreeMap<&str, &Arc<Bucket>>) {
        if key.secret.is_empty() {
            let warning = format!("the secret of the key {} is lost", key.id);
            self.found.warnings.push(warning);
        }
        let mut described = Key {
            secret: Some(Secret(key.secret.clone())).filter(|it| !it.0.is_empty()),
            policy: key.terms.policy.as_deref().map(document_of),
            expires: key.terms.expires_ms.map(iso8601),
            active: Some(!key.terms.is_inactive),
            rate_limit: Some(RateLimit::of(
                key.rate_limit,
                key.terms.limit_holder.clone(),
            )),
            ..Key::default()
        };
        if let Some(link) = &key.terms.user {
            // The key of a deleted user is of no use.
            let Some(name) = self.name_of(&key.owner, link) else {
                return;
            };
            if let Some(user) = self.account(&key.owner).users.get_mut(&name) {
                user.keys.get_or_insert_default().insert(key.id, described);
            } else {
                let mut item = Item::new(Kind::Key, &key.owner, &key.id);
                item.user = Some(name);
                self.found.people.insert(item, Fields::new());
            }
            return;
        }
        // Where a name has passed to another account, the key must not get that bucket by way of a set-up.
        let is_granted = |name: &&String| {
            buckets
                .get(name.as_str())
                .is_none_or(|it| key.list_grants(it))
        };
        let listed = key.buckets.as_ref();
        described.buckets = listed.map(|names| names.iter().filter(is_granted).cloned().collect());
        described.role = Some(key.role.name().to_owned());
        described.operator = key.terms.is_operator.then_some(true);
        described.name = Some(key.name);
        self.account(&key.owner).keys.insert(key.id, described);
    }

    fn finish(mut self) -> Snapshot {
        for (item, principal, id) in self.bindings {
            let holder = self.holders.get(&principal);
            if holder.map_or("", String::as_str) != id {
                let list = match holder {
                    Some(_) => &mut self.found.namesakes,
                    None => &mut self.found.warnings,
                };
                list.push(format!(
                    "the policy of the {item} names {principal}, which was deleted or renamed"
                ));
                self.found.stale.entry(item).or_default().insert(principal);
            }
        }
        self.found
    }
}

/// The definitions of one kind. Those whose secrets are lost are left out.
async fn definitions<T: Definition, D>(
    catalog: &Catalog,
    warnings: &mut Vec<String>,
    describe: impl Fn(T, AllowedAccounts) -> D,
) -> Result<BTreeMap<String, D>, CatalogError> {
    let (stored, mut all) = (catalog.definitions::<T>(), BTreeMap::new());
    for listed in stored.list().await? {
        match stored.inspect(&listed.name).await? {
            Some((head, Ok(definition))) => {
                all.insert(head.name, describe(definition, head.accounts));
            }
            Some((head, Err(why))) => {
                warnings.push(format!("the {} {} is left out: {why}", T::KIND, head.name));
            }
            None => {}
        }
    }
    Ok(all)
}
