//! Access keys of users.

use super::access::{signer, user_or_self};
use super::paging::page;
use super::{Answered, note};
use crate::catalog::{AccessKey, Identity, KeyTerms, NewKey, Role};
use crate::query_api::{QueryCall, QueryError, Reply};

const fn status(key: &AccessKey) -> &'static str {
    match key.terms.is_inactive {
        true => "Inactive",
        false => "Active",
    }
}

pub(super) async fn create(call: &QueryCall) -> Answered {
    let user = user_or_self(call).await?;
    let new = NewKey::drawn(Role::ByPolicy);
    let catalog = call.gateway.catalog();
    let made = catalog.create_user_key(&user.account, &user.name, new, KeyTerms::default());
    let key = made.await?;
    let what = format!("{} user/{}", key.id, user.name);
    note(call, "CreateAccessKey", &what, key.role.name(), "");
    let mut reply = Reply::default();
    reply.within("AccessKey", |reply| {
        reply.text("UserName", &user.name);
        reply.text("AccessKeyId", &key.id);
        reply.text("Status", status(&key));
        reply.text("SecretAccessKey", &key.secret);
        reply.time("CreateDate", key.created_ms);
    });
    Ok(reply)
}

pub(super) async fn list(call: &QueryCall) -> Answered {
    let user = user_or_self(call).await?;
    let mut keys = Vec::new();
    for id in &user.keys {
        keys.extend(call.gateway.catalog().key_of(&user, id).await?);
    }
    let mut reply = Reply::default();
    page(&call.form, keys, |key| &key.id)?.write(&mut reply, "AccessKeyMetadata", |reply, key| {
        reply.text("UserName", &user.name);
        reply.text("AccessKeyId", &key.id);
        reply.text("Status", status(&key));
        reply.time("CreateDate", key.created_ms);
    });
    Ok(reply)
}

/// The id in the form, which must be on the user's list.
fn id_of<'a>(call: &'a QueryCall, user: &Identity) -> Result<&'a str, QueryError> {
    let id = call.form.require("AccessKeyId")?;
    match user.keys.iter().any(|known| known == id) {
        true => Ok(id),
        false => Err(no_such_key(id)),
    }
}

fn no_such_key(id: &str) -> QueryError {
    let message = format!("The Access Key with id {id} cannot be found.");
    QueryError::new(404, "NoSuchEntity", message)
}

pub(super) async fn update(call: &QueryCall) -> Answered {
    let user = user_or_self(call).await?;
    let id = id_of(call, &user)?;
    let is_active = match call.form.require("Status")? {
        "Active" => true,
        "Inactive" => false,
        _ => return Err(QueryError::invalid("Status must be Active or Inactive")),
    };
    let catalog = call.gateway.catalog();
    if catalog.key_of(&user, id).await?.is_none() {
        return Err(no_such_key(id));
    }
    catalog.set_key_active(id, is_active).await?;
    Ok(Reply::default())
}

pub(super) async fn delete(call: &QueryCall) -> Answered {
    signer(call)?;
    let user = user_or_self(call).await?;
    let id = id_of(call, &user)?;
    call.gateway.catalog().delete_user_key(&user, id).await?;
    Ok(Reply::default())
}
