//! AWS's IAM API (<https://docs.aws.amazon.com/IAM/latest/APIReference/>), for the features that Ringfort has.
//!
//! A request acts on the account of its access key, and on no other. Administrators' keys may do everything; users may do what
//! their policies allow, as with S3.

mod access;
mod groups;
mod keys;
mod paging;
mod policies;
mod policy_versions;
mod rename;
#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod request_tests;
mod roles;
mod tags;
mod users;
mod write;

use crate::audit::{Changed, excerpt};
use crate::catalog::{AccessKey, IdentityError, Kind};
use crate::query_api::{Form, QueryCall, QueryError, Reply};
use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;

type Answered = Result<Reply, QueryError>;
type Run = for<'a> fn(&'a QueryCall) -> BoxFuture<'a, Answered>;

/// Every action and its handler.
#[rustfmt::skip]
const TABLE: &[(&str, Run)] = &[
    ("AddUserToGroup", |call| groups::add_user(call).boxed()),
    ("AttachGroupPolicy", |call| policies::attach_to_group(call).boxed()),
    ("AttachRolePolicy", |call| policies::attach(call, Kind::Role).boxed()),
    ("AttachUserPolicy", |call| policies::attach_to_user(call).boxed()),
    ("CreateAccessKey", |call| keys::create(call).boxed()),
    ("CreateGroup", |call| groups::create(call).boxed()),
    ("CreatePolicy", |call| policies::create(call).boxed()),
    ("CreatePolicyVersion", |call| policy_versions::create(call).boxed()),
    ("CreateRole", |call| roles::create(call).boxed()),
    ("CreateUser", |call| users::create(call).boxed()),
    ("DeleteAccessKey", |call| keys::delete(call).boxed()),
    ("DeleteGroup", |call| groups::delete(call).boxed()),
    ("DeleteGroupPolicy", |call| policies::delete_of_group(call).boxed()),
    ("DeleteLoginProfile", |call| users::no_login_profile(call).boxed()),
    ("DeletePolicy", |call| policies::delete(call).boxed()),
    ("DeletePolicyVersion", |call| policy_versions::delete(call).boxed()),
    ("DeleteRole", |call| roles::delete(call).boxed()),
    ("DeleteRolePolicy", |call| policies::delete_inline(call, Kind::Role).boxed()),
    ("DeleteUser", |call| users::delete(call).boxed()),
    ("DeleteUserPolicy", |call| policies::delete_of_user(call).boxed()),
    ("DetachGroupPolicy", |call| policies::detach_from_group(call).boxed()),
    ("DetachRolePolicy", |call| policies::detach(call, Kind::Role).boxed()),
    ("DetachUserPolicy", |call| policies::detach_from_user(call).boxed()),
    ("GetAccountSummary", |call| users::account_summary(call).boxed()),
    ("GetGroup", |call| groups::get(call).boxed()),
    ("GetGroupPolicy", |call| policies::get_of_group(call).boxed()),
    ("GetLoginProfile", |call| users::no_login_profile(call).boxed()),
    ("GetPolicy", |call| policies::get(call).boxed()),
    ("GetPolicyVersion", |call| policy_versions::get(call).boxed()),
    ("GetRole", |call| roles::get(call).boxed()),
    ("GetRolePolicy", |call| policies::get_inline(call, Kind::Role, "RoleName").boxed()),
    ("GetUser", |call| users::get(call).boxed()),
    ("GetUserPolicy", |call| policies::get_of_user(call).boxed()),
    ("ListAccessKeys", |call| keys::list(call).boxed()),
    ("ListAttachedGroupPolicies", |call| policies::list_attached_to_group(call).boxed()),
    ("ListAttachedRolePolicies", |call| policies::list_attached(call, Kind::Role).boxed()),
    ("ListAttachedUserPolicies", |call| policies::list_attached_to_user(call).boxed()),
    ("ListEntitiesForPolicy", |call| policies::list_entities(call).boxed()),
    ("ListGroupPolicies", |call| policies::list_of_group(call).boxed()),
    ("ListGroups", |call| groups::list(call).boxed()),
    ("ListGroupsForUser", |call| groups::list_of_user(call).boxed()),
    ("ListInstanceProfilesForRole", |call| roles::no_instance_profiles(call).boxed()),
    ("ListMFADevices", |call| users::none_of(call, "MFADevices").boxed()),
    ("ListPolicies", |call| policies::list(call).boxed()),
    ("ListPolicyTags", |call| tags::list_of_policy(call).boxed()),
    ("ListPolicyVersions", |call| policy_versions::list(call).boxed()),
    ("ListRolePolicies", |call| policies::list_inline(call, Kind::Role).boxed()),
    ("ListRoles", |call| roles::list(call).boxed()),
    ("ListRoleTags", |call| tags::list_of_role(call).boxed()),
    ("ListServiceSpecificCredentials", |call| users::none_of(call, "ServiceSpecificCredentials").boxed()),
    ("ListSigningCertificates", |call| users::none_of(call, "Certificates").boxed()),
    ("ListSSHPublicKeys", |call| users::none_of(call, "SSHPublicKeys").boxed()),
    ("ListUserPolicies", |call| policies::list_of_user(call).boxed()),
    ("ListUsers", |call| users::list(call).boxed()),
    ("ListUserTags", |call| tags::list_of_user(call).boxed()),
    ("ListVirtualMFADevices", |call| users::no_virtual_mfa_devices(call).boxed()),
    ("PutGroupPolicy", |call| policies::put_of_group(call).boxed()),
    ("PutRolePolicy", |call| policies::put_inline(call, Kind::Role).boxed()),
    ("PutUserPolicy", |call| policies::put_of_user(call).boxed()),
    ("RemoveUserFromGroup", |call| groups::remove_user(call).boxed()),
    ("SetDefaultPolicyVersion", |call| policy_versions::set_default(call).boxed()),
    ("TagPolicy", |call| tags::tag_policy(call).boxed()),
    ("TagRole", |call| tags::tag(call, Kind::Role).boxed()),
    ("TagUser", |call| tags::tag(call, Kind::User).boxed()),
    ("UntagPolicy", |call| tags::untag_policy(call).boxed()),
    ("UntagRole", |call| tags::untag(call, Kind::Role).boxed()),
    ("UntagUser", |call| tags::untag(call, Kind::User).boxed()),
    ("UpdateAccessKey", |call| keys::update(call).boxed()),
    ("UpdateAssumeRolePolicy", |call| roles::update_trust(call).boxed()),
    ("UpdateGroup", |call| groups::update(call).boxed()),
    ("UpdateRole", |call| roles::update(call).boxed()),
    ("UpdateUser", |call| users::update(call).boxed()),
];

/// The names of all actions.
pub(crate) const ACTIONS: &[&str] = &names::<{ TABLE.len() }>();

const fn names<const N: usize>() -> [&'static str; N] {
    let (mut names, mut index) = ([""; N], 0);
    while index < N {
        names[index] = TABLE[index].0;
        index += 1;
    }
    names
}

/// Runs one of the [`ACTIONS`].
///
/// # Errors
/// The error to send to the client.
pub(crate) async fn run(action: &str, call: &QueryCall) -> Answered {
    let found = TABLE.iter().find(|(name, _)| *name == action);
    let (_, run) = found.ok_or_else(|| QueryError::no_such_action(&call.form))?;
    let key = call.key.as_deref();
    let answered = match key.is_some_and(AccessKey::is_of_session_token) {
        // Otherwise the session could create an access key that outlasts it.
        true => Err(QueryError::denied(
            "Cannot call IAM with credentials of GetSessionToken",
        )),
        false => run(call).await,
    };
    if !action.starts_with("Get") && !action.starts_with("List") {
        let code = answered.as_ref().err().map_or("", |error| error.code);
        // A new key's id is not in the form, so its audit line is written where the key is created.
        if action != "CreateAccessKey" || !code.is_empty() {
            // A refused request sets no new value.
            let value = match code.is_empty() {
                true => new_value(&call.form),
                false => "",
            };
            note(call, action, &named(&call.form), value, code);
        }
    }
    answered
}

/// The target of a form, as the audit log names it.
fn named(form: &Form) -> String {
    let fields = [
        ("AccessKeyId", ""),
        ("UserName", "user/"),
        ("GroupName", "group/"),
        ("RoleName", "role/"),
        ("PolicyName", "policy/"),
        ("PolicyArn", ""),
        ("VersionId", ""),
    ];
    let names = fields.iter().filter_map(|(field, kind)| {
        let name = excerpt(form.get(field)?);
        Some(format!("{kind}{name}"))
    });
    names.collect::<Vec<_>>().join(" ")
}

/// The new value that a form sets, for the audit log.
fn new_value(form: &Form) -> &str {
    let fields = [
        "PolicyDocument",
        "AssumeRolePolicyDocument",
        "Status",
        "NewUserName",
        "NewGroupName",
    ];
    let mut values = fields.iter().filter_map(|field| form.get(field));
    values.next().unwrap_or_default()
}

fn note(call: &QueryCall, action: &str, what: &str, value: &str, code: &str) {
    let key = call.key.as_deref();
    Changed {
        by: key.map_or("", |key| &key.id),
        client: call.origin.address,
        request_id: &call.request_id,
        account: key.map_or("", |key| &key.owner),
        action,
        what,
        value,
        code,
    }
    .write();
}

impl From<IdentityError> for QueryError {
    fn from(error: IdentityError) -> Self {
        let (status, code) = match &error {
            IdentityError::NoSuchEntity(_) => (404, "NoSuchEntity"),
            IdentityError::AlreadyExists(_) => (409, "EntityAlreadyExists"),
            IdentityError::DeleteConflict(_) => (409, "DeleteConflict"),
            IdentityError::LimitExceeded(_) => (409, "LimitExceeded"),
            IdentityError::MalformedPolicy(_) => (400, "MalformedPolicyDocument"),
            IdentityError::Invalid(_) => (400, "ValidationError"),
            IdentityError::Catalog(error) => return error.clone().into(),
        };
        Self::new(status, code, error.to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_action_has_a_name_of_its_own() {
        let mut names = ACTIONS.to_vec();
        names.sort_unstable();
        names.dedup();
        assert_eq!(names.len(), TABLE.len());
        assert!(names.contains(&"CreateUser"));
    }
}
