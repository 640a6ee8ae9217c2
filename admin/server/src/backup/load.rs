//! Loads the buckets, identities and definitions of a backup.

use crate::caller::Caller;
use crate::error::ApiError;
use crate::{AdminState, rate_limits};
use ringfort_admin_api::backup::{PostBackupLoad, Restored};
use ringfort_catalog::{
    BackupEntry, BucketBackup, Catalog, CatalogError, CreateOutcome, IdentityError, IdentityKind,
    KeyTerms, KnownIds, LeadingSlash, NewKey, Quota, ROOT_ACCOUNT, RateLimit,
};

const REVOKED: &str =
    "it has been deleted, renamed or given another secret here since the backup, so it stays out";

pub(crate) async fn restore(
    state: AdminState,
    caller: Caller,
    PostBackupLoad { body: request }: PostBackupLoad,
) -> Result<Restored, ApiError> {
    let catalog = &state.catalog;
    let (mut restored, mut known) = (Restored::default(), KnownIds::default());
    if let Err(error) = catalog.note_inherited_keys().await {
        restored.problems.push(error.to_string());
    }
    for register in request.registers {
        let record = hex::decode(&register.record).unwrap_or_default();
        let mut entry = BackupEntry::read(&register.name, &record);
        let account = match &entry {
            Ok(BackupEntry::Key(key, ..)) => Some(key.owner.as_deref().unwrap_or(ROOT_ACCOUNT)),
            Ok(BackupEntry::Identity(_, identity)) => Some(identity.account.as_str()),
            Ok(BackupEntry::Policy(policy)) => Some(policy.account.as_str()),
            _ => None,
        };
        if let Some(account) = account
            && let Err(refusal) = state.sites.admit_change(account, false).await
        {
            entry = Err(refusal.to_string());
        }
        if entry.is_ok() {
            match catalog.would_revive(&register.name, &record).await {
                Ok(true) => entry = Err(REVOKED.to_owned()),
                Ok(false) => {}
                Err(error) => entry = Err(error.to_string()),
            }
        }
        if entry.is_ok() {
            match catalog.replace_lost_record(&register.name, &record).await {
                Ok(true) => caller.changed(ROOT_ACCOUNT, "ReplaceLostRecord", &register.name, ""),
                Ok(false) => {}
                Err(error) => entry = Err(error.to_string()),
            }
        }
        let problem = match entry {
            Err(why) => Some(why),
            Ok(BackupEntry::Bucket(bucket)) => {
                load_saved_bucket(catalog, &caller, *bucket, &mut restored).await
            }
            Ok(BackupEntry::Identity(kind, identity)) => {
                let made = catalog
                    .load_saved_identity(kind, &identity, &mut known)
                    .await;
                let action = match kind {
                    IdentityKind::User => "CreateUser",
                    IdentityKind::Group => "CreateGroup",
                    IdentityKind::Role => "CreateRole",
                };
                let what = format!("{}/{}", kind.name(), identity.name);
                note_made(&caller, made, &identity.account, action, &what)
            }
            Ok(BackupEntry::Policy(policy)) => {
                let made = catalog.load_saved_policy(&policy).await;
                let what = format!("policy/{}", policy.name);
                note_made(&caller, made, &policy.account, "CreatePolicy", &what)
            }
            Ok(BackupEntry::Definition(saved)) => {
                let made = catalog.load_definition(&saved).await.map_err(Into::into);
                let problem = note_made(
                    &caller,
                    made,
                    ROOT_ACCOUNT,
                    "RestoreDestination",
                    saved.label(),
                );
                match saved.definition().filter(|_| problem.is_none()) {
                    Some((name, tier)) => crate::tiers::why_elsewhere(&state, name, &tier).await,
                    None => problem,
                }
            }
            Ok(BackupEntry::DropsLeadingSlash) => (catalog.leading_slash().await? == LeadingSlash::Keep).then(|| {
                "the saved store dropped the slash at the start of a key, and this one keeps it: if applications use such keys, \
                 restore into a store that was created with --leading-slash drop".to_owned()
            }),
            Ok(BackupEntry::Protections(saved)) => {
                let loaded = catalog.load_saved_protections(saved).await;
                loaded.err().map(|error| error.to_string())
            }
            Ok(BackupEntry::Account(account, quota, limit)) => {
                let loaded = load_saved_account(catalog, &caller, &account, quota, limit).await;
                loaded.err().map(|error| error.to_string())
            }
            Ok(BackupEntry::Key(key, terms, limit)) => {
                load_saved_key(catalog, &caller, (*key, terms, limit), &mut restored).await
            }
        };
        if let Some(why) = problem {
            restored.problems.push(format!("{}: {why}", register.name));
        }
    }
    tracing::info!(
        buckets = restored.buckets_made,
        keys = restored.keys_made,
        problems = restored.problems.len(),
        "restored buckets and access keys from a backup"
    );
    Ok(restored)
}

/// Recreates a bucket with its settings, but empty. Returns the reason if that fails.
async fn load_saved_bucket(
    catalog: &Catalog,
    caller: &Caller,
    saved: BucketBackup,
    restored: &mut Restored,
) -> Option<String> {
    match catalog.load_saved_bucket(&saved).await {
        Ok(CreateOutcome::New(_)) => {
            restored.buckets_made += 1;
            caller.changed(&saved.owner, "RestoreBucket", saved.name.as_str(), "");
        }
        Ok(CreateOutcome::AlreadyYours(_)) => restored.buckets_there += 1,
        Ok(CreateOutcome::Exists) => {
            return Some("another account already has a bucket of this name".to_owned());
        }
        Err(error) => return Some(error.to_string()),
    }
    crate::replication::note_loaded(catalog, saved.name.as_str()).await
}

/// Writes what was created to the audit log. Returns the reason if the creation failed.
fn note_made(
    caller: &Caller,
    made: Result<bool, IdentityError>,
    account: &str,
    action: &str,
    what: &str,
) -> Option<String> {
    match made {
        Ok(true) => caller.changed(account, action, what, ""),
        Ok(false) => {}
        Err(error) => return Some(error.to_string()),
    }
    None
}

/// Sets the limits that an account had.
async fn load_saved_account(
    catalog: &Catalog,
    caller: &Caller,
    account: &str,
    quota: Quota,
    limit: RateLimit,
) -> Result<(), CatalogError> {
    if !quota.is_none() {
        catalog.set_account_quota(account, quota).await?;
        let value = rate_limits::in_words(quota.objects, "objects", quota.bytes);
        caller.changed(account, "SetAccountQuota", account, &value);
    }
    if !limit.is_none() {
        catalog.set_account_rate_limit(account, limit).await?;
        let value = rate_limits::in_words(limit.requests, "requests", limit.bytes);
        caller.changed(account, "SetAccountLimit", account, &value);
    }
    Ok(())
}

/// Recreates an access key with its terms and its rate limit. Returns the reason if that fails.
async fn load_saved_key(
    catalog: &Catalog,
    caller: &Caller,
    (key, terms, limit): (NewKey, KeyTerms, RateLimit),
    restored: &mut Restored,
) -> Option<String> {
    let id = key.id.clone().unwrap_or_default();
    let was_there = matches!(catalog.stored_key(&id).await, Ok(Some(_)));
    let made = match catalog.create_limited_key(key, terms, limit).await {
        Ok(made) => made,
        Err(error) => return Some(error.to_string()),
    };
    if was_there {
        restored.keys_there += 1;
        return None;
    }
    restored.keys_made += 1;
    caller.changed(&made.owner, "CreateAccessKey", &id, made.role.name());
    None
}
