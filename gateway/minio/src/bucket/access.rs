//! Translates a bucket's policy and ACL. Grants to named accounts and users are left out: here, those names are somebody else's.

use super::condition_keys::KeyReview;
use super::element;
use crate::Omission;
use crate::bucket_policy::{document_of, reading_of};
use crate::policy::document::{is_everyone, items};
use crate::policy::{Holder, Translation};
use ringfort_catalog::{BucketPolicy, Catalog, CatalogError, IdentityError, PolicySource};
use ringfort_policy::Policy;
use ringfort_s3::error::S3Error;
use ringfort_types::access_list::{AccessList, Grant, Grantee, Permission};
use serde_json::{Value, json};

/// `of_minio`: the document with the way to read it, unless it follows AWS's rules.
pub(super) async fn policy(
    catalog: &Catalog,
    bucket: &str,
    of_minio: Option<&PolicySource>,
    document: &[u8],
    omissions: &mut Vec<Omission>,
) -> Result<Option<BucketPolicy>, CatalogError> {
    let item = format!("bucket {bucket}: policy");
    let Ok(source @ Value::Object(_)) = serde_json::from_slice(document) else {
        omissions.push(Omission::skipped(
            &item,
            "not imported: it is not a JSON object",
        ));
        return Ok(None);
    };
    let text = match of_minio {
        Some(stored) => {
            let translation = Translation::new(
                &source,
                Holder::Bucket,
                reading_of(stored),
                &item,
                omissions,
            );
            omissions.extend(translation.silo_note(&item));
            if !stored.covers_versions
                && translation
                    .statements
                    .iter()
                    .any(|it| it["Effect"] == "Allow")
            {
                let reason = "the bucket has no versions. If it gets some, anonymous requests reach only the current ones";
                omissions.push(Omission::note(&item, reason));
            }
            Some(document_of(bucket, &translation))
        }
        None => {
            let statements =
                portable_statements(catalog, bucket, &source, &item, omissions).await?;
            if statements == items(&source["Statement"]) {
                Some(String::from_utf8_lossy(document).into_owned())
            } else {
                (!statements.is_empty()).then(|| with_statements(&source, &statements))
            }
        }
    };
    let Some(text) = text else { return Ok(None) };
    let admitted = admit(catalog, bucket, text).await?;
    Ok(admitted
        .map_err(|why| omissions.push(Omission::skipped(&item, format!("not imported: {why}"))))
        .ok())
}

async fn portable_statements(
    catalog: &Catalog,
    bucket: &str,
    source: &Value,
    item: &str,
    omissions: &mut Vec<Omission>,
) -> Result<Vec<Value>, CatalogError> {
    let (mut kept, mut has_lost_denial) = (Vec::new(), false);
    for (index, statement) in items(&source["Statement"]).iter().enumerate() {
        let is_allow = statement["Effect"] == "Allow";
        let (item, keys) = (
            format!("{item}, statement {}", index + 1),
            KeyReview::new(statement),
        );
        let foreign = Vec::from_iter(keys.foreign).join(", ");
        let refusal = if is_allow && !is_everyone(&statement["Principal"]) {
            Some("it grants access to identities of the source".to_owned())
        } else if is_allow && !foreign.is_empty() {
            Some(format!(
                "it depends on {foreign}, which has no value here, or another one"
            ))
        } else {
            admit(
                catalog,
                bucket,
                with_statements(source, std::slice::from_ref(statement)),
            )
            .await?
            .err()
        };
        if let Some(why) = refusal {
            has_lost_denial |= !is_allow;
            omissions.push(Omission::skipped(&item, format!("not imported: {why}")));
            continue;
        }
        if !foreign.is_empty() {
            // Leaving it out would admit those whom it has denied.
            has_lost_denial = true;
            let reason = format!(
                "this Deny is kept, but it depends on {foreign}, which has no value here, or another one. So it may deny \
                 nobody, or everybody, even the owner's keys: rewrite the policy once the bucket is open"
            );
            omissions.push(Omission::skipped(&item, reason));
        }
        omissions.extend(keys.advice.iter().map(|it| Omission::note(&item, it)));
        kept.push(statement.clone());
    }
    if has_lost_denial && kept.extract_if(.., |it| it["Effect"] == "Allow").count() > 0 {
        omissions.push(Omission::skipped(
            item,
            "left out every Allow, because a Deny that limits them does not work here as it did",
        ));
    }
    Ok(kept)
}

/// The policy without what it allows.
pub(super) async fn denials(
    catalog: &Catalog,
    bucket: &str,
    policy: &BucketPolicy,
) -> Result<Option<BucketPolicy>, CatalogError> {
    let invalid =
        |why: String| CatalogError::Invalid(format!("its policy cannot be made private: {why}"));
    let source: Value =
        serde_json::from_str(&policy.text).map_err(|why| invalid(why.to_string()))?;
    let mut statements = items(&source["Statement"]).to_vec();
    statements.retain(|it| it["Effect"] != "Allow");
    if statements.is_empty() {
        return Ok(None);
    }
    let admitted = admit(catalog, bucket, with_statements(&source, &statements)).await?;
    admitted.map(Some).map_err(invalid)
}

/// The version decides whether a policy has variables.
fn with_statements(source: &Value, statements: &[Value]) -> String {
    json!({"Version": source["Version"].as_str().unwrap_or("2008-10-17"), "Statement": statements})
        .to_string()
}

/// Checks a policy as PutBucketPolicy does. The inner error says why it is refused.
async fn admit(
    catalog: &Catalog,
    bucket: &str,
    text: String,
) -> Result<Result<BucketPolicy, String>, CatalogError> {
    let parsed = match Policy::parse(&text, bucket) {
        Ok(parsed) => parsed,
        Err(why) => return Ok(Err(why.to_string())),
    };
    match catalog.admit_policy(parsed, None).await {
        Ok(rules) => Ok(Ok(BucketPolicy { text, rules })),
        Err(IdentityError::Catalog(error)) => Err(error),
        Err(why) => Ok(Err(why.to_string())),
    }
}

/// Keeps the owner's full control, and the grants to everybody.
pub(super) fn access_list(
    document: &[u8],
    account: &str,
    item: &str,
    omissions: &mut Vec<Omission>,
) -> Result<AccessList, S3Error> {
    let mut root = element::parse(document, "AccessControlPolicy")?;
    let mut grants = vec![Grant::full(account)];
    for grant in root
        .take("AccessControlList")
        .iter()
        .flat_map(|list| &list.children)
    {
        let grantee = ["ID", "URI", "EmailAddress"]
            .map(|kind| grant.text_at(&["Grantee", kind]))
            .concat();
        let name = grant.text_at(&["Permission"]);
        let permission = match name {
            "READ" => Some(Permission::Read),
            "WRITE" => Some(Permission::Write),
            "READ_ACP" => Some(Permission::ReadAcp),
            "WRITE_ACP" => Some(Permission::WriteAcp),
            "FULL_CONTROL" => Some(Permission::FullControl),
            _ => None,
        };
        let owner = root.text_at(&["Owner", "ID"]);
        // Stores without ACLs make one up, which may name no owner.
        let is_owner =
            grantee == owner || owner.is_empty() && permission == Some(Permission::FullControl);
        if let Some(permission) = permission.filter(|_| {
            grant
                .text_at(&["Grantee", "URI"])
                .ends_with("/global/AllUsers")
        }) {
            grants.push(Grant {
                grantee: Grantee::AllUsers,
                permission,
            });
        } else if !is_owner {
            omissions.push(Omission::skipped(
                item,
                format!("left out {name} for {grantee}, which stands for identities of the source"),
            ));
        }
    }
    Ok(AccessList::new(account, grants))
}
