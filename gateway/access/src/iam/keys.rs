//! Access keys of users.

use super::access::{signer, user_or_self};
use super::own_keys::{self, no_such_key};
use super::paging::page;
use super::{IamResult, note};
use crate::query_api::{QueryError, QueryRequest, Reply};
use ringfort_catalog::{AccessKey, Identity, KeyTerms, NewKey, Role};

const fn status(key: &AccessKey) -> &'static str {
    match key.terms.is_inactive {
        true => "Inactive",
        false => "Active",
    }
}

pub(super) async fn create(call: &QueryRequest) -> IamResult {
    let key = if own_keys::are_meant(call) {
        own_keys::create(call).await?
    } else {
        let (user, catalog) = user_or_self(call).await?;
        let (new, shared) = (NewKey::drawn(Role::ByPolicy), signer(call)?.shared_limit());
        catalog
            .create_limited_user_key(&user.account, &user.name, new, KeyTerms::default(), shared)
            .await?
    };
    let what = format!("{} user/{}", key.id, key.user_name());
    note(call, "CreateAccessKey", &what, key.role.name(), "");
    let mut reply = Reply::default();
    reply.within("AccessKey", |reply| {
        reply.text("UserName", key.user_name());
        reply.text("AccessKeyId", &key.id);
        reply.text("Status", status(&key));
        reply.text("SecretAccessKey", &key.secret);
        reply.time("CreateDate", key.created_ms);
    });
    Ok(reply)
}

pub(super) async fn list(call: &QueryRequest) -> IamResult {
    let mut keys = Vec::new();
    if own_keys::are_meant(call) {
        keys = own_keys::list(call).await?;
    } else {
        let (user, catalog) = user_or_self(call).await?;
        for id in &user.keys {
            let key = catalog.key_of(&user, id).await?;
            // After an interrupted rename, a key still has its user's old name.
            keys.extend(key.map(|key| AccessKey {
                name: user.name.clone(),
                ..key
            }));
        }
    }
    let page = page(&call.form, keys, |key| &key.id)?;
    Ok(page.into_reply("AccessKeyMetadata", |reply, key| {
        reply.text("UserName", key.user_name());
        reply.text("AccessKeyId", &key.id);
        reply.text("Status", status(&key));
        reply.time("CreateDate", key.created_ms);
    }))
}

/// The id in the form, which must be on the user's list.
fn id_of<'a>(call: &'a QueryRequest, user: &Identity) -> Result<&'a str, QueryError> {
    let id = call.form.require("AccessKeyId")?;
    match user.keys.iter().any(|known| known == id) {
        true => Ok(id),
        false => Err(no_such_key(id)),
    }
}

pub(super) async fn update(call: &QueryRequest) -> IamResult {
    let catalog = call.service.catalog();
    let id = if own_keys::are_meant(call) {
        own_keys::named(call, call.form.get("Status") == Some("Inactive")).await?
    } else {
        let (user, _) = user_or_self(call).await?;
        let id = id_of(call, &user)?;
        catalog
            .key_of(&user, id)
            .await?
            .ok_or_else(|| no_such_key(id))?;
        id
    };
    let is_active = match call.form.require("Status")? {
        "Active" => true,
        "Inactive" => false,
        _ => return Err(QueryError::invalid("Status must be Active or Inactive")),
    };
    if is_active {
        catalog
            .limit_disabled_key(id, signer(call)?.shared_limit())
            .await?;
    }
    catalog.set_key_active(id, is_active).await?;
    Ok(Reply::default())
}

pub(super) async fn delete(call: &QueryRequest) -> IamResult {
    if own_keys::are_meant(call) {
        let id = own_keys::named(call, true).await?;
        call.service.catalog().delete_key(id).await?;
        return Ok(Reply::default());
    }
    let (user, catalog) = user_or_self(call).await?;
    let id = id_of(call, &user)?;
    catalog.delete_user_key(&user, id).await?;
    Ok(Reply::default())
}
