//! `mc admin user svcacct ls`, `mc admin accesskey ls` and `mc idp ldap accesskey ls`.

use super::call::Call;
use super::service_accounts::{KIND, LIST, Parent, describe};
use super::{AdminError, AdminResult, directory};
use ringfort_catalog::AccessKey;
use ringfort_s3::time::iso8601;
use ringfort_wire::task::boxed;
use serde_json::{Map, Value, json};

#[boxed]
pub(super) async fn list(call: &mut Call) -> AdminResult {
    let name = call.parameter("user");
    let accounts = match Parent::named(call, &name, &[LIST]).await {
        Err(error) if error == AdminError::no_such(KIND) => Vec::new(),
        found => describe_all(call, &found?).await?,
    };
    call.encrypted_reply(&json!({"accounts": accounts})).await
}

/// What older clients call for `mc idp ldap accesskey ls`.
#[boxed]
pub(super) async fn list_of_person(call: &mut Call) -> AdminResult {
    let parent = Parent::named(call, &call.parameter("userDN"), &[LIST]).await?;
    let accounts = match call.parameter("listType").as_str() {
        "sts-only" => Vec::new(),
        _ => describe_all(call, &parent).await?,
    };
    call.encrypted_reply(&json!({"serviceAccounts": accounts, "stsKeys": null}))
        .await
}

/// The service accounts of several users. Sessions are not stored, so none is listed.
#[boxed]
pub(super) async fn list_by_user(call: &mut Call) -> AdminResult {
    let mut names = [call.parameters("users"), call.parameters("userDNs")].concat();
    let mut parents = Vec::new();
    let kind = call.parameter("listType");
    if !["users-only", "sts-only", "svcacc-only", "all"].contains(&kind.as_str()) {
        return Err(AdminError::invalid("There is no such type of list"));
    }
    if call.parameter("all") == "true" {
        if !call.may("iam:ListUsers", &call.arn("*"), &call.context) {
            // After exactly these words, `mc` asks for the caller's own keys instead.
            return Err(AdminError::denied("Access Denied."));
        }
        let mut users = call.catalog.identities(call.account(), KIND).await?;
        users.retain(|user| call.require_on(&[LIST], user, KIND).is_ok());
        users.retain(|user| !call.is_for_directory() || directory::person_of(user).is_some());
        parents.extend(users.into_iter().map(|it| Parent::User(Box::new(it))));
    }
    if names.is_empty() {
        names.push(String::new());
    }
    for name in &names {
        match Parent::named(call, name, &[LIST]).await {
            Err(error) if error == AdminError::no_such(KIND) => {}
            found => parents.push(found?),
        }
    }
    let mut listed = Map::new();
    for parent in &parents {
        let accounts = match kind.as_str() {
            "svcacc-only" | "all" => describe_all(call, parent).await?,
            _ => Vec::new(),
        };
        if !accounts.is_empty() || ["users-only", "all"].contains(&kind.as_str()) {
            let keys = json!({"serviceAccounts": accounts, "stsKeys": null});
            listed.insert(parent.shown_name(call), keys);
        }
    }
    call.encrypted_reply(&Value::Object(listed)).await
}

async fn describe_all(call: &Call, parent: &Parent) -> AdminResult<Vec<Value>> {
    let described = |key: &AccessKey| {
        let mut described = describe(call, key, parent);
        // In lists, `mc` needs a time: 1970 means "never".
        described["expiration"] = json!(iso8601(key.terms.expires_ms.unwrap_or(0)));
        described
    };
    Ok(parent.keys(call).await?.iter().map(described).collect())
}
