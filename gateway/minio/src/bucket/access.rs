//! Translates a bucket's policy and ACL. Grants to named accounts and users are left out: here, those names are somebody else's.

use super::Dialect;
use super::element::Element;
use crate::Omission;
use crate::policy::document::{is_everyone, items, write};
use crate::policy::{Holder, Translation};
use ringfort_catalog::{BucketPolicy, Catalog, CatalogError, IdentityError};
use ringfort_policy::Policy;
use ringfort_s3::error::S3Error;
use ringfort_types::access_list::{AccessList, Grant, Grantee, Permission};
use serde_json::{Value, json};

/// The beginnings of the condition keys that name a requester.
const NAMING_KEYS: [&str; 5] = [
    "aws:principalarn",
    "aws:principalaccount",
    "aws:principaltag",
    "aws:username",
    "aws:userid",
];

pub(super) async fn policy(
    catalog: &Catalog,
    bucket: &str,
    dialect: Dialect,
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
    let text = match dialect {
        Dialect::Minio => {
            let statements = Translation::new(&source, Holder::Bucket, &item, omissions).statements;
            if statements.iter().any(|it| it["Effect"] == "Allow") {
                let reason = "rewritten to serve only anonymous requests, as in MinIO. `mc anonymous set` cannot revoke it: \
                    to make the bucket private, delete its policy";
                omissions.push(Omission::note(&item, reason));
            }
            (!statements.is_empty()).then(|| write(&statements))
        }
        Dialect::S3 => {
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
        let refusal = if is_allow && names_requester(statement) {
            Some("it grants access to identities of the source".to_owned())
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
            omissions.push(Omission::skipped(
                &format!("{item}, statement {}", index + 1),
                format!("not imported: {why}"),
            ));
        } else {
            kept.push(statement.clone());
        }
    }
    if has_lost_denial && kept.extract_if(.., |it| it["Effect"] == "Allow").count() > 0 {
        omissions.push(Omission::skipped(
            item,
            "left out every Allow, because a Deny that limits them is not imported",
        ));
    }
    Ok(kept)
}

fn names_requester(statement: &Value) -> bool {
    let text = statement.to_string().to_ascii_lowercase();
    !is_everyone(&statement["Principal"]) || NAMING_KEYS.iter().any(|key| text.contains(key))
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
    match Box::pin(catalog.admit_policy(parsed, None)).await {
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
    let mut root = Element::parse(document, "AccessControlPolicy")?;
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
