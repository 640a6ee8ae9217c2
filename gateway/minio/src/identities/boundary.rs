//! The policy that keeps imported users out of the buckets that were not MinIO's. A policy for "all buckets" did not mean those.

use super::{IamDestination, PATH_PREFIX};
use crate::policy::{ARN, Translation, document};
use crate::{IamExport, Omission};
use ringfort_catalog::audit::AuditEvent;
use ringfort_catalog::{
    Catalog, CatalogError, Identity, IdentityError, IdentityKind, ManagedPolicy,
};
use ringfort_policy::{Context, POLICY_BYTES_MAX, Policy, Request, Verdict};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};

pub(crate) const NAME: &str = ringfort_catalog::identity_rules::BOUNDARY_POLICY;
/// The elements with which it names the buckets that it denies, or those that it does not.
pub(super) const ONLY: &str = "Resource";
pub(super) const ALL_BUT: &str = "NotResource";

/// `None` if no policy can name these buckets.
pub(super) fn write(element: &str, buckets: &BTreeSet<String>) -> Option<String> {
    let arns: Vec<_> = buckets
        .iter()
        .flat_map(|name| [format!("{ARN}{name}"), format!("{ARN}{name}/*")])
        .collect();
    let text = document::write(&[json!({"Effect": "Deny", "Action": "s3:*", element: arns})]);
    (!arns.is_empty() && text.len() <= POLICY_BYTES_MAX).then_some(text)
}

/// What a policy says about a request to a bucket that has no condition keys.
fn judge(text: &str, action: &str, bucket: &str) -> Verdict {
    let (resource, context) = (format!("{ARN}{bucket}"), Context::default());
    let request = Request::new(action, &resource, &context);
    Policy::parse_of_identity(text).map_or(Verdict::Denied(0), |it| it.judge(&request))
}

/// Where the users of an earlier import came from.
#[derive(Clone, Copy, PartialEq, Eq)]
enum UserOrigin {
    /// The export has a key of each, with the same secret.
    ThisSource,
    AnotherSource,
    /// The export has only some of them.
    Unclear,
    /// There is no export.
    Unknown,
}

/// Admits the users that earlier imports have brought from the same MinIO to its buckets, or only reports unless `applies`.
///
/// # Errors
/// If the catalog cannot be read or changed. The call can be repeated.
pub async fn correct_boundaries(
    catalog: &Catalog,
    export: Option<&IamExport>,
    destination: &IamDestination<'_>,
    applies: bool,
) -> Result<Vec<Omission>, CatalogError> {
    let mut imports = BTreeMap::<String, Vec<Identity>>::new();
    for user in catalog
        .identities(destination.account, IdentityKind::User)
        .await?
    {
        if user.path.starts_with(PATH_PREFIX) && user.path != destination.path() {
            imports.entry(user.path.clone()).or_default().push(user);
        }
    }
    let policies = catalog.managed_policies(destination.account).await?;
    // An import may have brought linked groups, but no user.
    for policy in policies.iter().filter(|it| it.name.starts_with(NAME)) {
        if policy.path.starts_with(PATH_PREFIX) && policy.path != destination.path() {
            imports.entry(policy.path.clone()).or_default();
        }
    }
    let mut namesakes = catalog.list_buckets().await?;
    namesakes.retain(|bucket| {
        let mut names = destination.source_buckets.iter();
        bucket.owner == destination.account && names.any(|it| it == bucket.name.as_str())
    });
    let mut omissions = Vec::new();
    for (path, users) in &imports {
        let policy = policies
            .iter()
            .find(|it| it.path == *path && it.name.starts_with(NAME));
        let denied = policy
            .map(|it| denied_buckets(it, destination))
            .unwrap_or_default();
        let origin = origin_of(catalog, users, export).await?;
        if origin == UserOrigin::AnotherSource {
            if destination.buckets.iter().any(|it| !denied.contains(it)) {
                let reason = "they came from another MinIO, and their policies for all buckets also cover the new ones. \
                    To keep the stores apart, import with --account";
                omissions.push(Omission::note(&format!("users in {path}"), reason));
            }
            continue;
        }
        let Some(policy) = policy else {
            continue;
        };
        for bucket in &namesakes {
            let name = bucket.name.as_str();
            if !denied.contains(name) && denies(policy, name) {
                omissions.push(still_denied(policy, name));
            }
        }
        if denied.is_empty() {
            continue;
        }
        let (item, names) = (
            format!("policy {}", policy.name),
            Vec::from_iter(denied.clone()).join(", "),
        );
        let corrected = admit(policy.document(), &denied);
        let Some(text) = corrected.filter(|_| origin == UserOrigin::ThisSource) else {
            let reason = format!(
                "if the users of an earlier import came from this source, edit it: it denies them {names}"
            );
            omissions.push(Omission {
                is_note: origin == UserOrigin::Unknown,
                ..Omission::skipped(&item, reason)
            });
            continue;
        };
        if applies {
            replace(catalog, policy, &text).await?;
        }
        let reason = format!(
            "once the buckets are open, it admits the users of an earlier import to {names}"
        );
        omissions.push(Omission::note(&item, reason));
    }
    Ok(omissions)
}

fn denied_buckets(policy: &ManagedPolicy, destination: &IamDestination<'_>) -> BTreeSet<String> {
    // An administrator who has changed the policy may have meant to deny the earlier buckets.
    let mut buckets = match policy.default {
        1 => destination.all_buckets(),
        _ => destination.buckets.iter().cloned().collect(),
    };
    buckets.retain(|it| denies(policy, it));
    buckets
}

fn denies(policy: &ManagedPolicy, bucket: &str) -> bool {
    matches!(
        judge(policy.document(), "s3:ListBucket", bucket),
        Verdict::Denied(_)
    )
}

/// For a bucket that only an administrator can admit: the import cannot tell where it came from, or the policy was changed.
fn still_denied(policy: &ManagedPolicy, bucket: &str) -> Omission {
    let (name, account) = (&policy.name, &policy.account);
    let reason = format!(
        "it still denies the users of an earlier import the bucket {bucket}. If that came from this source, keep the bucket and \
         edit the policy: save the output of `ringfort policy show {name} --account {account}`, remove {ARN}{bucket} and \
         {ARN}{bucket}/* from its `{ONLY}` (or add them to its `{ALL_BUT}`), and run \
         `ringfort policy set {name} --account {account} --file FILE`. If it names no other bucket, detach it instead"
    );
    Omission::note(&format!("policy {name}"), reason)
}

async fn origin_of(
    catalog: &Catalog,
    users: &[Identity],
    export: Option<&IamExport>,
) -> Result<UserOrigin, CatalogError> {
    let Some(export) = export else {
        return Ok(UserOrigin::Unknown);
    };
    let (mut has_known, mut has_stranger) = (false, false);
    for user in users {
        let (mut matches, is_person) = (Vec::new(), user.person()?.is_some());
        for id in &user.keys {
            // A person's keys may be paused, and those that they have made here say nothing.
            let key = match is_person {
                true => catalog.known_key(id).await?,
                false => catalog.access_key(id).await?,
            };
            if let Some(key) =
                key.filter(|_| !is_person || export.service_accounts.contains_key(id))
            {
                let of_user = export.users.get(id).map(|it| &it.secret_key);
                let exported = of_user.or(export.service_accounts.get(id).map(|it| &it.secret_key));
                matches.push(exported.is_some_and(|secret| *secret == key.secret));
            }
        }
        has_known |= matches.contains(&true);
        has_stranger |= !matches.is_empty() && !matches.contains(&true);
    }
    Ok(match (has_known, has_stranger) {
        (true, false) => UserOrigin::ThisSource,
        (true, true) => UserOrigin::Unclear,
        (false, true) => UserOrigin::AnotherSource,
        (false, false) => UserOrigin::Unknown,
    })
}

/// The policy without its denial of these buckets; `None` if it is not as an import has written it.
fn admit(text: &str, admitted: &BTreeSet<String>) -> Option<String> {
    let stored: Value = serde_json::from_str(text).ok()?;
    let statement = &stored["Statement"][0];
    let element = if statement[ONLY].is_null() {
        ALL_BUT
    } else {
        ONLY
    };
    let named: BTreeSet<_> = document::items(&statement[element])
        .iter()
        .filter_map(|arn| arn.as_str()?.strip_prefix(ARN)?.strip_suffix("/*"))
        .map(str::to_owned)
        .collect();
    if write(element, &named)? != text {
        None
    } else if element == ALL_BUT {
        write(element, &(&named | admitted))
    } else {
        // A policy without statements denies nothing.
        write(element, &(&named - admitted)).or_else(|| Some(Translation::default().document()))
    }
}

async fn replace(
    catalog: &Catalog,
    policy: &ManagedPolicy,
    text: &str,
) -> Result<(), CatalogError> {
    match catalog
        .add_policy_version(&policy.account, &policy.name, text, true, true)
        .await
    {
        Ok(_) => {}
        Err(IdentityError::Catalog(error)) => return Err(error),
        Err(error) => return Err(CatalogError::Invalid(error.to_string())),
    }
    catalog.audit_log().record(&AuditEvent {
        by: "import",
        account: &policy.account,
        action: "ImportPolicy",
        what: &policy.name,
        ..AuditEvent::default()
    });
    Ok(())
}
