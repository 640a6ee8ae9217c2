//! AWS's IAM API (<https://docs.aws.amazon.com/IAM/latest/APIReference/>), for the features that Ringfort has.
//!
//! A request acts on the account of its access key, and on no other. Administrators' keys may do everything; users may do what
//! their policies allow, as with S3.

mod access;
mod delete;
mod groups;
mod keys;
mod own_keys;
mod paging;
mod policies;
mod policy_versions;
mod providers;
mod rename;
mod roles;
mod tags;
mod users;
mod write;

use crate::query_api::{Action, QueryError, QueryParameters, QueryRequest, Reply};
use futures_util::FutureExt as _;
use ringfort_catalog::audit::{AuditEvent, excerpt};
use ringfort_catalog::{IdentityError, IdentityKind};

type IamResult = Result<Reply, QueryError>;

/// The actions that end a key, a user or a role.
const REVOKING: [&str; 3] = ["DeleteAccessKey", "DeleteRole", "DeleteUser"];

/// Every action. Handlers and policies see only the parameters that are listed here.
///
/// AWS lacks two of them, which make an action of the console one request. `Force` also deletes what is in the way, and `Replaces`
/// is the document that the client has seen.
#[rustfmt::skip]
pub const ACTIONS: &[Action] = &[
    ("AddUserToGroup", &["GroupName", "UserName"], |call| groups::add_user(call).boxed()),
    ("AttachGroupPolicy", &["GroupName", "PolicyArn"], |call| policies::attach(call, IdentityKind::Group).boxed()),
    ("AttachRolePolicy", &["RoleName", "PolicyArn"], |call| policies::attach(call, IdentityKind::Role).boxed()),
    ("AttachUserPolicy", &["UserName", "PolicyArn"], |call| policies::attach(call, IdentityKind::User).boxed()),
    ("CreateAccessKey", &["UserName"], |call| keys::create(call).boxed()),
    ("CreateGroup", &["Path", "GroupName"], |call| groups::create(call).boxed()),
    ("CreatePolicy", &["PolicyName", "Path", "PolicyDocument", "Description", "Tags"], |call| policies::create(call).boxed()),
    ("CreatePolicyVersion", &["PolicyArn", "PolicyDocument", "SetAsDefault", "Force", "Replaces"], |call| policy_versions::create(call).boxed()),
    ("CreateRole", &["Path", "RoleName", "AssumeRolePolicyDocument", "Description", "MaxSessionDuration", "PermissionsBoundary", "Tags"],
        |call| roles::create(call).boxed()),
    ("CreateUser", &["Path", "UserName", "PermissionsBoundary", "Tags"], |call| users::create(call).boxed()),
    ("DeleteAccessKey", &["UserName", "AccessKeyId"], |call| keys::delete(call).boxed()),
    ("DeleteGroup", &["GroupName", "Force"], |call| delete::identity(call, IdentityKind::Group).boxed()),
    ("DeleteGroupPolicy", &["GroupName", "PolicyName"], |call| policies::delete_inline(call, IdentityKind::Group).boxed()),
    ("DeleteLoginProfile", &["UserName"], |call| users::no_login_profile(call).boxed()),
    ("DeletePolicy", &["PolicyArn", "Force"], |call| policies::delete(call).boxed()),
    ("DeletePolicyVersion", &["PolicyArn", "VersionId"], |call| policy_versions::delete(call).boxed()),
    ("DeleteRole", &["RoleName", "Force"], |call| delete::identity(call, IdentityKind::Role).boxed()),
    ("DeleteRolePolicy", &["RoleName", "PolicyName"], |call| policies::delete_inline(call, IdentityKind::Role).boxed()),
    ("DeleteUser", &["UserName", "Force"], |call| delete::identity(call, IdentityKind::User).boxed()),
    ("DeleteUserPolicy", &["UserName", "PolicyName"], |call| policies::delete_inline(call, IdentityKind::User).boxed()),
    ("DetachGroupPolicy", &["GroupName", "PolicyArn"], |call| policies::detach(call, IdentityKind::Group).boxed()),
    ("DetachRolePolicy", &["RoleName", "PolicyArn"], |call| policies::detach(call, IdentityKind::Role).boxed()),
    ("DetachUserPolicy", &["UserName", "PolicyArn"], |call| policies::detach(call, IdentityKind::User).boxed()),
    ("GetAccountSummary", &[], |call| users::account_summary(call).boxed()),
    ("GetGroup", &["GroupName", "Marker", "MaxItems"], |call| groups::get(call).boxed()),
    ("GetGroupPolicy", &["GroupName", "PolicyName"], |call| policies::get_inline(call, IdentityKind::Group).boxed()),
    ("GetLoginProfile", &["UserName"], |call| users::no_login_profile(call).boxed()),
    ("GetOpenIDConnectProvider", &["OpenIDConnectProviderArn"], |call| providers::get(call).boxed()),
    ("GetPolicy", &["PolicyArn"], |call| policies::get(call).boxed()),
    ("GetPolicyVersion", &["PolicyArn", "VersionId"], |call| policy_versions::get(call).boxed()),
    ("GetRole", &["RoleName"], |call| roles::get(call).boxed()),
    ("GetRolePolicy", &["RoleName", "PolicyName"], |call| policies::get_inline(call, IdentityKind::Role).boxed()),
    ("GetUser", &["UserName"], |call| users::get(call).boxed()),
    ("GetUserPolicy", &["UserName", "PolicyName"], |call| policies::get_inline(call, IdentityKind::User).boxed()),
    ("ListAccessKeys", &["UserName", "Marker", "MaxItems"], |call| keys::list(call).boxed()),
    ("ListAttachedGroupPolicies", &["GroupName", "PathPrefix", "Marker", "MaxItems"],
        |call| policies::list_attached(call, IdentityKind::Group).boxed()),
    ("ListAttachedRolePolicies", &["RoleName", "PathPrefix", "Marker", "MaxItems"],
        |call| policies::list_attached(call, IdentityKind::Role).boxed()),
    ("ListAttachedUserPolicies", &["UserName", "PathPrefix", "Marker", "MaxItems"],
        |call| policies::list_attached(call, IdentityKind::User).boxed()),
    ("ListEntitiesForPolicy", &["PolicyArn", "EntityFilter", "PathPrefix", "PolicyUsageFilter", "Marker", "MaxItems"],
        |call| policies::list_entities(call).boxed()),
    ("ListGroupPolicies", &["GroupName", "Marker", "MaxItems"], |call| policies::list_inline(call, IdentityKind::Group).boxed()),
    ("ListGroups", &["PathPrefix", "Marker", "MaxItems"], |call| groups::list(call).boxed()),
    ("ListGroupsForUser", &["UserName", "Marker", "MaxItems"], |call| groups::list_of_user(call).boxed()),
    ("ListInstanceProfilesForRole", &["RoleName", "Marker", "MaxItems"], |call| roles::no_instance_profiles(call).boxed()),
    ("ListMFADevices", &["UserName", "Marker", "MaxItems"], |call| users::none_of(call, "MFADevices").boxed()),
    ("ListOpenIDConnectProviders", &[], |call| providers::list(call).boxed()),
    ("ListPolicies", &["Scope", "OnlyAttached", "PathPrefix", "PolicyUsageFilter", "Marker", "MaxItems"],
        |call| policies::list(call).boxed()),
    ("ListPolicyTags", &["PolicyArn", "Marker", "MaxItems"], |call| tags::list_of_policy(call).boxed()),
    ("ListPolicyVersions", &["PolicyArn", "Marker", "MaxItems"], |call| policy_versions::list(call).boxed()),
    ("ListRolePolicies", &["RoleName", "Marker", "MaxItems"], |call| policies::list_inline(call, IdentityKind::Role).boxed()),
    ("ListRoles", &["PathPrefix", "Marker", "MaxItems"], |call| roles::list(call).boxed()),
    ("ListRoleTags", &["RoleName", "Marker", "MaxItems"], |call| tags::list(call, IdentityKind::Role).boxed()),
    ("ListServiceSpecificCredentials", &["UserName", "Marker", "MaxItems"],
        |call| users::none_of(call, "ServiceSpecificCredentials").boxed()),
    ("ListSigningCertificates", &["UserName", "Marker", "MaxItems"], |call| users::none_of(call, "Certificates").boxed()),
    ("ListSSHPublicKeys", &["UserName", "Marker", "MaxItems"], |call| users::none_of(call, "SSHPublicKeys").boxed()),
    ("ListUserPolicies", &["UserName", "Marker", "MaxItems"], |call| policies::list_inline(call, IdentityKind::User).boxed()),
    ("ListUsers", &["PathPrefix", "Marker", "MaxItems"], |call| users::list(call).boxed()),
    ("ListUserTags", &["UserName", "Marker", "MaxItems"], |call| tags::list(call, IdentityKind::User).boxed()),
    ("ListVirtualMFADevices", &["Marker", "MaxItems"], |call| users::no_virtual_mfa_devices(call).boxed()),
    ("PutGroupPolicy", &["GroupName", "PolicyName", "PolicyDocument", "Replaces"],
        |call| policies::put_inline(call, IdentityKind::Group).boxed()),
    ("PutRolePolicy", &["RoleName", "PolicyName", "PolicyDocument", "Replaces"],
        |call| policies::put_inline(call, IdentityKind::Role).boxed()),
    ("PutUserPolicy", &["UserName", "PolicyName", "PolicyDocument", "Replaces"],
        |call| policies::put_inline(call, IdentityKind::User).boxed()),
    ("RemoveUserFromGroup", &["GroupName", "UserName"], |call| groups::remove_user(call).boxed()),
    ("SetDefaultPolicyVersion", &["PolicyArn", "VersionId"], |call| policy_versions::set_default(call).boxed()),
    ("TagPolicy", &["PolicyArn", "Tags"], |call| tags::tag_policy(call).boxed()),
    ("TagRole", &["RoleName", "Tags"], |call| tags::tag(call, IdentityKind::Role).boxed()),
    ("TagUser", &["UserName", "Tags"], |call| tags::tag(call, IdentityKind::User).boxed()),
    ("UntagPolicy", &["PolicyArn", "TagKeys"], |call| tags::untag_policy(call).boxed()),
    ("UntagRole", &["RoleName", "TagKeys"], |call| tags::untag(call, IdentityKind::Role).boxed()),
    ("UntagUser", &["UserName", "TagKeys"], |call| tags::untag(call, IdentityKind::User).boxed()),
    ("UpdateAccessKey", &["UserName", "AccessKeyId", "Status"], |call| keys::update(call).boxed()),
    ("UpdateAssumeRolePolicy", &["RoleName", "PolicyDocument", "Replaces"], |call| roles::update_trust(call).boxed()),
    ("UpdateGroup", &["GroupName", "NewPath", "NewGroupName"], |call| rename::update(call, IdentityKind::Group, "NewGroupName").boxed()),
    ("UpdateRole", &["RoleName", "Description", "MaxSessionDuration"], |call| roles::update(call).boxed()),
    ("UpdateRoleDescription", &["RoleName", "Description"], |call| roles::update_description(call).boxed()),
    ("UpdateUser", &["UserName", "NewPath", "NewUserName"], |call| rename::update(call, IdentityKind::User, "NewUserName").boxed()),
];

/// Runs one of the [`ACTIONS`].
///
/// # Errors
/// The error to send to the client.
pub async fn run(action: &str, call: &QueryRequest) -> IamResult {
    let (run, mut call) = call.select(ACTIONS, action)?;
    let resolved = use_stored_names(&mut call).await;
    let call = &call;
    let is_change = !action.starts_with("Get") && !action.starts_with("List");
    let answered = async {
        let key = access::signer(call)?;
        if key.is_of_session_token() {
            // Otherwise the session could create an access key that outlasts it.
            return Err(QueryError::denied(
                "Cannot call IAM with credentials of GetSessionToken, or of a sign-in with a session policy",
            ));
        }
        resolved?;
        let revokes = REVOKING.contains(&action) || call.form.get("Status") == Some("Inactive");
        let warning = match is_change {
            true => call.service.people.admit_change(key, revokes).await?,
            false => None,
        };
        Ok((run(call).await?, warning))
    };
    let answered = answered.await;
    if is_change {
        let code = answered.as_ref().err().map_or("", |error| error.code);
        // The form names neither a new key's id nor what a removal has done, so those handlers write their own audit lines.
        if !matches!(action, "CreateAccessKey" | "RemoveUserFromGroup") || !code.is_empty() {
            // A refused request sets no new value.
            let value = match code.is_empty() {
                true => new_value(&call.form),
                false => "",
            };
            note(call, action, &named(&call.form), value, code);
        }
    }
    let (reply, warning) = answered?;
    warning.map_or(Ok(reply), |it| {
        Err(QueryError::new(
            409,
            "LocalRevocation",
            format!("Done, but {it}"),
        ))
    })
}

/// Spells each name in the form as it is stored, so that policies and the audit log see one name for one thing. The handler
/// reports what is missing, after it has checked the requester's permission.
async fn use_stored_names(call: &mut QueryRequest) -> Result<(), QueryError> {
    let (catalog, account) = (call.service.catalog(), access::signer(call)?.owner.clone());
    let mut stored = Vec::new();
    for kind in [IdentityKind::User, IdentityKind::Group, IdentityKind::Role] {
        let parameter = access::name_of(kind);
        if let Some(name) = call.form.get(parameter) {
            stored.push((
                parameter,
                catalog
                    .identity(&account, kind, name)
                    .await
                    .map(|it| it.name),
            ));
        }
    }
    if let Some(arn) = call.form.get("PolicyArn") {
        stored.push((
            "PolicyArn",
            catalog
                .policy_by_arn(&account, arn)
                .await
                .map(|it| it.arn()),
        ));
    }
    for (parameter, found) in stored {
        match found {
            Ok(name) => call.form.replace(parameter, name),
            Err(IdentityError::Catalog(error)) => return Err(error.into()),
            Err(_) => {}
        }
    }
    Ok(())
}

/// The resource that a form acts on, as the audit log names it.
fn named(form: &QueryParameters) -> String {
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
fn new_value(form: &QueryParameters) -> &str {
    let fields = [
        "PolicyDocument",
        "AssumeRolePolicyDocument",
        "Status",
        "NewUserName",
        "NewGroupName",
        "NewPath",
        "MaxSessionDuration",
        "Description",
    ];
    let mut values = fields.iter().filter_map(|field| form.get(field));
    values.next().unwrap_or_default()
}

fn note(call: &QueryRequest, action: &str, what: &str, value: &str, code: &str) {
    let key = call.key.as_deref();
    call.service.catalog().audit_log().record(&AuditEvent {
        by: key.map_or("", |key| &key.id),
        user: key.map_or("", |key| key.audit_user()),
        client: call.origin.address,
        request_id: &call.request_id,
        account: key.map_or("", |key| &key.owner),
        action,
        what,
        value,
        code,
    });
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
    #[allow(clippy::unwrap_used, reason = "test code")]
    mod request;

    use super::*;

    #[tokio::test]
    async fn the_audit_line_shows_only_what_the_action_takes() {
        let form = "RoleName=r&AssumeRolePolicyDocument=real&PolicyDocument=stray&UserName=stray";
        let key = ringfort_catalog::testing::key("root", ringfort_catalog::Role::Admin, None);
        let call = request::call(&request::service(), key.into(), form);
        let (_, call) = call.select(ACTIONS, "CreateRole").unwrap();
        assert_eq!(
            (named(&call.form).as_str(), new_value(&call.form)),
            ("role/r", "real")
        );
    }

    #[test]
    fn every_action_has_a_name_of_its_own() {
        let mut names: Vec<_> = ACTIONS.iter().map(|(name, ..)| *name).collect();
        names.sort_unstable();
        names.dedup();
        assert_eq!(names.len(), ACTIONS.len());
        assert!(names.contains(&"CreateUser"));
    }
}
