//! Plans against a running store, and carries a plan out in the order of its dependencies.
//!
//! A change that fails stops only those that need it. Nothing is rolled back: the next plan finds what is left.

mod access;
mod definitions;

use crate::Store;
use crate::bucket::{BucketSetting, BucketSetup, change_bucket, create_bucket};
use crate::error::{SetupError, remark};
use crate::item::{Kind, compression_of, typed};
use crate::model::{Quota, RateLimit, Setup};
use crate::parallel::{CHANGES_AT_ONCE, in_parallel};
use crate::plan::{Change, Plan, PlanOptions, plan};
use ringfort_admin_api::setup::{Remark, SetupAction};
use ringfort_catalog::audit::AuditEvent;
use ringfort_catalog::{CatalogError, PrincipalResolver};
use ringfort_kms::{KeyName, KmsError};
use ringfort_wire::task::boxed;
use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::atomic::{AtomicUsize, Ordering};

/// After so many changes without an answer from the cluster, the others are not tried: each would wait for its timeouts.
const OUTAGES_MAX: usize = 2 * CHANGES_AT_ONCE;

/// Who applies a plan, for the audit log.
#[derive(Clone, Copy)]
pub struct Author<'a> {
    /// An access key, the admin token or a file.
    pub name: &'a str,
    /// The key's user; empty without a key.
    pub user: &'a str,
    /// The client's address, if there is a client.
    pub address: Option<IpAddr>,
}

impl Store {
    /// Reads the store, and plans how to make it match `wanted`. The store's default ownership replaces that of `options`.
    ///
    /// # Errors
    /// As [`Store::read`].
    #[boxed]
    pub async fn plan(&self, wanted: &Setup, mut options: PlanOptions) -> Result<Plan, SetupError> {
        let mut snapshot = self.read().await?;
        if options.prunes {
            let names = |setup: &'_ Setup| -> BTreeSet<String> {
                let accounts = setup.accounts.values();
                accounts.flat_map(|it| it.buckets.keys().cloned()).collect()
            };
            let left_out = &names(&snapshot.setup) - &names(wanted);
            let checks = left_out.iter().map(|name| self.has_contents(name));
            for (name, has_contents) in left_out.iter().zip(in_parallel(checks.collect()).await) {
                snapshot
                    .occupied
                    .extend(has_contents?.then(|| name.clone()));
            }
        }
        options.default_ownership = self.default_ownership;
        let mut plan = plan(&snapshot, wanted, &options);
        if plan.mistakes.is_empty() {
            let checked = plan
                .changes
                .iter()
                .map(|it| (it, self.check_definition(it)));
            let mistakes = checked.filter_map(|(change, it)| Some(change.item.locate(it.err()?)));
            plan.mistakes = mistakes.collect();
        }
        Ok(plan)
    }

    /// Takes out of a start's plan whatever would undo a revocation, and returns those fields. `source` names the file.
    ///
    /// # Errors
    /// If the store's record of secrets could not be used.
    #[boxed]
    pub async fn withhold_revoked(
        &self,
        plan: &mut Plan,
        source: &str,
    ) -> Result<Vec<Remark>, SetupError> {
        let offers = plan.offers();
        let refused = self.catalog.refused_secrets(source, &offers, false).await?;
        Ok(plan.withhold_revoked(&refused))
    }

    #[boxed]
    async fn has_contents(&self, bucket: &str) -> Result<bool, CatalogError> {
        match self.catalog.require_bucket(bucket).await {
            Err(CatalogError::NoSuchBucket) => Ok(false),
            Ok(found) if !found.snapshots.list.is_empty() => Ok(true),
            found => self.catalog.has_contents(&*found?).await,
        }
    }

    /// Carries a plan out, unless it has mistakes, and returns what has failed. Every gateway then enforces the new rights.
    #[boxed]
    pub async fn apply(&self, plan: &Plan, author: &Author<'_>) -> Vec<Remark> {
        use Kind::{Bucket, Group, Key, KmsKey, Policy, Quota, Remote, Role, Target, Tier, User};
        if !plan.mistakes.is_empty() {
            return plan.mistakes.clone();
        }
        let run = Run {
            store: self,
            plan,
            author,
            outages: AtomicUsize::new(0),
        };
        let access = [Key, User, Role, Group, Policy];
        let mut failures = run.steps(Step::RemoveEarly, &access).await;
        failures.extend(run.steps(Step::Put, &[Policy, Group]).await);
        match failures.is_empty() {
            true => failures.extend(run.steps(Step::PutLate, &[Group]).await),
            false => failures.extend(run.postponed(Step::PutLate)),
        }
        failures.extend(run.steps(Step::Put, &[User, Key]).await);
        failures.extend(run.steps(Step::ReserveRole, &[Role]).await);
        failures.extend(run.steps(Step::Put, &[Role]).await);
        match failures.is_empty() {
            true => failures.extend(run.steps(Step::RemoveLate, &access).await),
            false => failures.extend(run.postponed(Step::RemoveLate)),
        }
        if let Err(error) = run.settle().await {
            let why = format!("some gateways may still use the old keys and rights: {error}");
            failures.push(remark(&[], why));
        }
        let others = [KmsKey, Quota, Kind::RateLimit, Target, Remote, Tier, Bucket];
        for step in [Step::Put, Step::Remove] {
            failures.extend(run.steps(step, &[Kind::DefaultCompression]).await);
        }
        failures.extend(run.steps(Step::Put, &others).await);
        failures.extend(
            run.steps(
                Step::Remove,
                &[Bucket, Tier, Remote, Target, Quota, Kind::RateLimit],
            )
            .await,
        );
        failures
    }
}

/// Which changes of a kind are made at one point of a run.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Step {
    RemoveEarly,
    /// Creates a role that nobody can assume, so that trust policies can name it.
    ReserveRole,
    Put,
    /// Changes the links that widen people's rights, once those that bring denials are stored.
    PutLate,
    RemoveLate,
    Remove,
}

impl Step {
    fn includes(self, change: &Change) -> bool {
        let removes = change.action == SetupAction::Remove;
        match self {
            Self::RemoveEarly => removes && !change.is_late,
            Self::ReserveRole => change.action == SetupAction::Create,
            Self::Put => !removes && !change.is_late,
            Self::PutLate => !removes && change.is_late,
            Self::RemoveLate => removes && change.is_late,
            Self::Remove => removes,
        }
    }
}

struct Run<'a> {
    store: &'a Store,
    plan: &'a Plan,
    author: &'a Author<'a>,
    outages: AtomicUsize,
}

impl Run<'_> {
    /// Makes a step's changes, kind by kind, and returns the failures.
    #[boxed]
    async fn steps(&self, step: Step, kinds: &[Kind]) -> Vec<Remark> {
        let mut failures = Vec::new();
        for kind in kinds {
            let mut changes = Vec::from_iter(&self.plan.changes);
            changes.retain(|it| it.item.kind == *kind && step.includes(it));
            // The resolver caches which accounts and keys exist, so each kind of item needs a new resolver.
            let resolver = self.store.catalog.principal_resolver();
            // The keys of one user change the same register, and all KMS keys the same keyring.
            let lanes = changes.chunk_by(|one, other| {
                let (one, other) = (&one.item, &other.item);
                let has_same_user = (&one.account, &one.user) == (&other.account, &other.user);
                one.kind == Kind::KmsKey || one.user.is_some() && has_same_user
            });
            let lanes = Vec::from_iter(lanes.map(|lane| self.lane(step, lane, &resolver)));
            failures.extend(in_parallel(lanes).await.into_iter().flatten());
        }
        failures
    }

    #[boxed]
    async fn lane(
        &self,
        step: Step,
        changes: &[&Change],
        resolver: &PrincipalResolver<'_>,
    ) -> Vec<Remark> {
        let mut failures = Vec::new();
        for change in changes {
            let outcome = match self.outages.load(Ordering::Relaxed) < OUTAGES_MAX {
                true => self.make(step, change, resolver).await,
                false => Err(SetupError::refused(
                    "not tried, because the cluster does not answer",
                )),
            };
            let mut refusals = outcome.unwrap_or_else(|error| vec![("", error)]);
            if step != Step::ReserveRole {
                self.audit(change, refusals.is_empty());
                let remembered = self.remember(change, &refusals).await;
                refusals.extend(remembered.err().map(|it| ("", it.into())));
            }
            for (field, error) in refusals {
                self.outages
                    .fetch_add(usize::from(error.is_outage()), Ordering::Relaxed);
                failures.push(failure(change, field, &error.to_string()));
            }
        }
        failures
    }

    /// Has the store remember the values that a change has set, so that no start sets them again after a revocation. A key's secret
    /// is remembered when it ends.
    #[boxed]
    async fn remember(
        &self,
        change: &Change,
        refusals: &[(&str, SetupError)],
    ) -> Result<(), CatalogError> {
        let declarations = self.plan.declarations.get(&change.item);
        for (field, declared) in declarations.into_iter().flatten() {
            let has_failed = refusals.iter().any(|it| it.0.is_empty() || it.0 == field);
            if change.touches(field) && field != "secret" && !has_failed {
                self.store.catalog.remember_applied(&declared.offer).await?;
            }
        }
        Ok(())
    }

    /// Returns the fields of a bucket that were refused.
    #[boxed]
    async fn make(
        &self,
        step: Step,
        change: &Change,
        resolver: &PrincipalResolver<'_>,
    ) -> Result<Vec<(&'static str, SetupError)>, SetupError> {
        let (store, catalog, item) = (self.store, &self.store.catalog, &change.item);
        let removes = change.action == SetupAction::Remove;
        match item.kind {
            Kind::KmsKey => match catalog
                .kms()
                .create(&KeyName::parse(&item.name)?, None)
                .await
            {
                Ok(_) | Err(KmsError::KeyExists(_)) => {}
                Err(error) => return Err(error.into()),
            },
            Kind::DefaultCompression => {
                catalog.require_compression()?;
                let (by, setting) = (self.author.name, compression_of(&change.goal)?);
                catalog.set_default_compression(by, setting).await?;
            }
            Kind::Quota => {
                let quota = typed::<Quota>(&change.goal)?.into();
                catalog.set_account_quota(&item.account, quota).await?;
            }
            Kind::RateLimit => {
                let limit = typed::<RateLimit>(&change.goal)?.limit();
                catalog.set_account_rate_limit(&item.account, limit).await?;
            }
            Kind::Target | Kind::Remote | Kind::Tier if removes => {
                store.remove_definition(item).await?
            }
            Kind::Target | Kind::Remote | Kind::Tier => store.put_definition(change).await?,
            Kind::Bucket if removes => self.remove_bucket(change).await?,
            Kind::Bucket => return self.put_bucket(change, resolver).await,
            _ if removes => access::remove(catalog, item).await?,
            Kind::Policy => access::put_policy(catalog, change).await?,
            Kind::Key => access::put_key(catalog, change, &self.plan.bucket_owners).await?,
            Kind::Role if step == Step::ReserveRole => access::reserve_role(catalog, item).await?,
            Kind::Group | Kind::User | Kind::Role => {
                access::put_identity(catalog, resolver, change).await?
            }
        }
        Ok(Vec::new())
    }

    #[boxed]
    async fn put_bucket(
        &self,
        change: &Change,
        resolver: &PrincipalResolver<'_>,
    ) -> Result<Vec<(&'static str, SetupError)>, SetupError> {
        let (catalog, item) = (&self.store.catalog, &change.item);
        let wanted: BucketSetup = typed(&change.goal)?;
        let (bucket, given) = match change.action {
            SetupAction::Create => {
                create_bucket(catalog, resolver, &item.account, &item.name, &wanted).await?
            }
            _ => (catalog.require_bucket(&item.name).await?, &[][..]),
        };
        if bucket.owner != item.account {
            return Err(SetupError::refused("another account has taken its name"));
        }
        let mut settings = BucketSetting::ALL.to_vec();
        settings.retain(|it| !given.contains(it) && change.touches(it.name()));
        let replicator = &self.store.replicator;
        let refusals =
            change_bucket(catalog, replicator, resolver, bucket, &wanted, &settings).await?;
        Ok(refusals
            .into_iter()
            .map(|(it, error)| (it.name(), error))
            .collect())
    }

    /// The catalog refuses a bucket that has got an object since the plan was made.
    #[boxed]
    async fn remove_bucket(&self, change: &Change) -> Result<(), CatalogError> {
        let catalog = &self.store.catalog;
        let removed = match catalog.require_bucket(&change.item.name).await {
            Ok(bucket) if bucket.owner == change.item.account => {
                catalog.delete_bucket(&bucket).await
            }
            other => other.map(drop),
        };
        match removed {
            Err(CatalogError::NoSuchBucket) => Ok(()),
            other => other,
        }
    }

    fn postponed(&self, step: Step) -> Vec<Remark> {
        let changes = self.plan.changes.iter();
        let late = changes.filter(|it| it.item.kind.is_access() && step.includes(it));
        let why = match step {
            Step::PutLate => "its links wait until the other groups and policies are stored",
            _ => "it stays until all other changes of access have succeeded",
        };
        late.map(|it| failure(it, "", why)).collect()
    }

    /// Makes gateways reload keys and rights even if nothing has changed: an earlier run may have died before this step. Only
    /// a starting process with nothing to revoke skips the wait, because it answers no client.
    #[boxed]
    async fn settle(&self) -> Result<(), CatalogError> {
        let is_cached = |it: &Change| it.item.kind.is_access() && it.action != SetupAction::Create;
        match self.author.address.is_some() || self.plan.changes.iter().any(is_cached) {
            true => self.store.catalog.settle_keys().await,
            false => self.store.catalog.forget_keys().await,
        }
    }

    fn audit(&self, change: &Change, has_succeeded: bool) {
        let fields = change.fields.iter();
        let fields =
            fields.map(|it| format!(" {}={}", it.name, it.to.as_deref().unwrap_or("none")));
        self.store.catalog.audit_log().record(&AuditEvent {
            by: self.author.name,
            user: self.author.user,
            client: self.author.address,
            account: &change.item.account,
            action: "ApplySetup",
            what: &change.item.to_string(),
            value: &format!("{}{}", change.action, String::from_iter(fields)),
            code: if has_succeeded { "" } else { "Failed" },
            ..AuditEvent::default()
        });
    }
}

/// `field` is empty if the whole change has failed.
fn failure(change: &Change, field: &str, why: &str) -> Remark {
    let (action, item) = (change.action, &change.item);
    match (action, field) {
        // The set-up has no place for it.
        (SetupAction::Remove, _) => remark(&[], format!("cannot remove the {item}: {why}")),
        (_, "") => item.locate(remark(&[], format!("cannot {action} it: {why}"))),
        _ => item.locate(remark(&[field], format!("cannot set `{field}`: {why}"))),
    }
}
