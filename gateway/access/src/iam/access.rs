//! Who may do what with users, groups and policies.

use super::tags;
use crate::authorization::identity::may_administer;
use crate::authorization::minio_users::serves_itself;
use crate::query_api::{QueryError, QueryParameters, QueryRequest};
use ringfort_catalog::{AccessKey, Catalog, Identity, IdentityKind, NewIdentity, iam_arn};
use ringfort_policy::{Context, Request};

/// What a user from `mc` may do with its own keys. It must not enable one that an administrator has disabled.
const SELF_SERVICE: [&str; 3] = [
    "iam:CreateAccessKey",
    "iam:DeleteAccessKey",
    "iam:ListAccessKeys",
];

/// The access key that signed the request.
///
/// # Errors
/// `MissingAuthenticationToken` if there is none.
pub(super) fn signer(call: &QueryRequest) -> Result<&AccessKey, QueryError> {
    let missing = || {
        QueryError::new(
            403,
            "MissingAuthenticationToken",
            "Request is missing a signature",
        )
    };
    call.key.as_deref().ok_or_else(missing)
}

/// The ARN of something in the requester's account, such as `user/alice`.
pub(super) fn arn(key: &AccessKey, resource: &str) -> String {
    iam_arn(&key.owner, resource)
}

/// Refuses the form's action unless the requester is allowed to perform it.
///
/// # Errors
/// `AccessDenied`.
pub(super) fn require(
    call: &QueryRequest,
    resource: &str,
    tags: &[(String, String)],
) -> Result<(), QueryError> {
    let action = format!("iam:{}", call.form.get("Action").unwrap_or(""));
    require_action(call, &action, resource, tags)
}

/// Like `require`, for a new resource and for the tags that the form gives it, because policies depend on tags. `tagging`: the action
/// that sets them.
///
/// # Errors
/// `AccessDenied`.
pub(super) fn require_new(
    call: &QueryRequest,
    resource: &str,
    tagging: &str,
) -> Result<(), QueryError> {
    require(call, resource, &[])?;
    match call.form.list("Tags", Some("Key")).is_empty() {
        true => Ok(()),
        false => require_action(call, tagging, resource, &[]),
    }
}

/// Whether the form has `Force`, which stands for these further actions on the resource.
///
/// # Errors
/// `AccessDenied`, if it has and the requester may not perform them all.
pub(super) fn is_forced(
    call: &QueryRequest,
    actions: &[&str],
    resource: &str,
    tags: &[(String, String)],
) -> Result<bool, QueryError> {
    let is_forced = call.form.get("Force") == Some("true");
    for action in actions.iter().filter(|_| is_forced) {
        require_action(call, &format!("iam:{action}"), resource, tags)?;
    }
    Ok(is_forced)
}

fn require_action(
    call: &QueryRequest,
    action: &str,
    resource: &str,
    tags: &[(String, String)],
) -> Result<(), QueryError> {
    let key = signer(call)?;
    let mut context = call.context(Some(key), &key.owner, tags);
    add_tags_of(&call.form, tags, &mut context);
    // Elsewhere the policy is the resource. Who may attach a policy must not be able to rewrite it.
    let is_attachment = action.starts_with("iam:Attach") || action.starts_with("iam:Detach");
    if is_attachment && let Some(policy) = call.form.get("PolicyArn") {
        context.add("iam:PolicyARN", policy);
    }
    let request = Request::new(action, resource, &context);
    let is_own = resource == key.arn() && serves_itself(key, &request);
    if is_own
        && action == "iam:DeleteAccessKey"
        && call.form.get("AccessKeyId") == Some(key.user_name())
    {
        return Err(QueryError::denied(
            "Only an administrator can delete your main key. To change its secret, use `mc admin user add`",
        ));
    }
    let is_allowed = may_administer(key, &request) || is_own && SELF_SERVICE.contains(&action);
    if is_allowed && key.is_limited() && !is_read(action) {
        return Err(QueryError::denied(format!(
            "{action} needs an access key that does not expire and has no policy of its own, or a role that was assumed with one"
        )));
    }
    if is_allowed {
        return Ok(());
    }
    Err(QueryError::denied(format!(
        "User: {} is not authorized to perform: {action} on resource: {resource}",
        key.arn()
    )))
}

fn is_read(action: &str) -> bool {
    action.starts_with("iam:Get") || action.starts_with("iam:List")
}

/// Adds the tags that a form sets, and the keys of those that it sets or removes. `there`: the existing tags. Tag keys ignore
/// case, but a condition on `aws:TagKeys` does not, so a key's existing spelling is added too.
fn add_tags_of(form: &QueryParameters, there: &[(String, String)], context: &mut Context) {
    let new = form.list("Tags", Some("Key"));
    for (name, value) in new.iter().zip(form.list("Tags", Some("Value"))) {
        context.add(&format!("aws:RequestTag/{name}"), value);
    }
    for name in new.into_iter().chain(form.list("TagKeys", None)) {
        context.add("aws:TagKeys", name);
        let is_same = |(known, _): &&(String, String)| known.eq_ignore_ascii_case(name);
        if let Some((known, _)) = there.iter().find(is_same)
            && known != name
        {
            context.add("aws:TagKeys", known.as_str());
        }
    }
}

/// The parameter that names an identity of this kind.
pub(super) const fn name_of(kind: IdentityKind) -> &'static str {
    match kind {
        IdentityKind::User => "UserName",
        IdentityKind::Group => "GroupName",
        IdentityKind::Role => "RoleName",
    }
}

/// The user or role that the form describes, if the requester may create it, and the requester's key.
///
/// # Errors
/// `AccessDenied`, or `ValidationError`.
pub(super) fn new_principal(
    call: &QueryRequest,
    kind: IdentityKind,
) -> Result<(&AccessKey, NewIdentity), QueryError> {
    let (key, form) = (signer(call)?, &call.form);
    let name = form.require(name_of(kind))?;
    let path = form.get("Path");
    let resource = format!("{}{}{name}", kind.name(), path.unwrap_or("/"));
    let tagging = match kind {
        IdentityKind::Role => "iam:TagRole",
        IdentityKind::User | IdentityKind::Group => "iam:TagUser",
    };
    require_new(call, &arn(key, &resource), tagging)?;
    if form.get("PermissionsBoundary").is_some() {
        return Err(QueryError::invalid(
            "Ringfort has no permissions boundaries",
        ));
    }
    let new = NewIdentity {
        name: name.to_owned(),
        path: path.map(str::to_owned),
        tags: tags::of_form(form)?,
    };
    Ok((key, new))
}

/// The user, group or role that the form names, if the requester may perform the action on it. Change it only through the catalog
/// that comes with it, which is [pinned](Catalog::pinned_to) to it.
///
/// # Errors
/// `AccessDenied`, whether it exists or not; `NoSuchEntity`; or if its register could not be read.
pub(super) async fn subject(
    call: &QueryRequest,
    kind: IdentityKind,
) -> Result<(Identity, Catalog), QueryError> {
    named(call, kind, call.form.require(name_of(kind))?).await
}

/// The user, group or role of this name, if the requester may perform the action on it.
///
/// # Errors
/// As [`subject`].
pub(super) async fn named(
    call: &QueryRequest,
    kind: IdentityKind,
    name: &str,
) -> Result<(Identity, Catalog), QueryError> {
    let key = signer(call)?;
    let catalog = call.service.catalog();
    let found = catalog.identity(&key.owner, kind, name).await;
    match &found {
        Ok(identity) => require(call, &identity.arn(kind), &identity.tags)?,
        Err(_) => require(call, &arn(key, &format!("{}/{name}", kind.name())), &[])?,
    }
    let identity = settled_if_gone(call, found.map_err(QueryError::from)).await?;
    let pinned = catalog.pinned_to(&identity, kind);
    Ok((identity, pinned.replacing(call.form.get("Replaces"))))
}

/// Passes on the result of looking up a call's subject. If the call would delete or rename a missing subject, first waits until no
/// gateway knows it any more: an earlier attempt may have made the change, and failed before that.
pub(super) async fn settled_if_gone<T>(
    call: &QueryRequest,
    found: Result<T, QueryError>,
) -> Result<T, QueryError> {
    let action = call.form.get("Action").unwrap_or("");
    let is_gone = found.as_ref().is_err_and(|it| it.code == "NoSuchEntity");
    if is_gone && (action.starts_with("Delete") || action.starts_with("Update")) {
        call.service.catalog().settle_keys().await?;
    }
    found
}

/// The user that the form names, or else the requester.
///
/// # Errors
/// As [`subject`]; `ValidationError` if the form names no user and the requester is not one.
pub(super) async fn user_or_self(call: &QueryRequest) -> Result<(Identity, Catalog), QueryError> {
    if call.form.get("UserName").is_some() {
        return subject(call, IdentityKind::User).await;
    }
    let key = signer(call)?;
    match &key.terms.user {
        Some(_) => named(call, IdentityKind::User, key.user_name()).await,
        None => {
            require(call, &arn(key, "user/"), &[])?;
            Err(QueryError::invalid(
                "Must specify userName when calling with non-User credentials",
            ))
        }
    }
}

/// How the catalog names a user or a group.
pub(super) fn whose(identity: &Identity, kind: IdentityKind) -> (&str, IdentityKind, &str) {
    (&identity.account, kind, &identity.name)
}
