//! The calls, and who may begin each of them.

use super::call::{Call, read_status};
use super::{
    AdminError, AdminResult, attachments, groups, info, key_lists, policies, quotas,
    service_accounts, usage, users,
};
use http::Method;
use std::pin::Pin;

type Handler = for<'a> fn(&'a mut Call) -> Pin<Box<dyn Future<Output = AdminResult> + Send + 'a>>;

/// One call of the API.
pub struct Route {
    pub(super) method: &'static str,
    /// Its path after `/minio/admin/v3/`.
    pub(super) path: &'static str,
    /// Its name in metrics and in the audit log.
    pub operation: &'static str,
    /// The caller needs one of these for its whole account before anything is read or decrypted. The handler then checks all that
    /// it needs for the user, group or policy at hand.
    pub(super) actions: &'static [&'static str],
    pub(super) audience: Audience,
    pub(super) handler: Handler,
}

/// Who may make a call.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Audience {
    /// Only those who are allowed its actions.
    Entitled,
    /// Also a user from `mc`, about itself.
    Subject,
    /// Also such a user's main key, about itself. The handler checks that.
    MainKey,
    /// Also every key and session of MinIO's users.
    MinioUsers,
}

const fn route(
    method: &'static str,
    path: &'static str,
    operation: &'static str,
    actions: &'static [&'static str],
    handler: Handler,
) -> Route {
    Route {
        method,
        path,
        operation,
        actions,
        audience: Audience::Entitled,
        handler,
    }
}

#[rustfmt::skip]
pub(super) const ROUTES: &[Route] = &[
    route("PUT", "add-user", "MinioAddUser", &["iam:CreateUser"], |call| users::add(call)).or(Audience::MainKey),
    route("DELETE", "remove-user", "MinioRemoveUser", &["iam:DeleteUser"], |call| users::remove(call)),
    route("PUT", "set-user-status", "MinioSetUserStatus", &["iam:UpdateAccessKey"], |call| users::set_status(call)),
    route("GET", "list-users", "MinioListUsers", &["iam:ListUsers"], |call| users::list(call)),
    route("GET", "user-info", "MinioGetUser", &["iam:GetUser"], |call| users::info(call)).or_self(),
    route("PUT", "update-group-members", "MinioUpdateGroup", &["iam:AddUserToGroup", "iam:RemoveUserFromGroup"],
        |call| groups::update(call)),
    route("PUT", "set-group-status", "MinioSetGroupStatus", &["iam:PutGroupPolicy"], |call| groups::set_status(call)),
    route("GET", "groups", "MinioListGroups", &["iam:ListGroups"], |call| groups::list(call)),
    route("GET", "group", "MinioGetGroup", &["iam:GetGroup"], |call| groups::info(call)),
    route("PUT", "add-canned-policy", "MinioPutPolicy", &["iam:CreatePolicy"], |call| policies::put(call)),
    route("DELETE", "remove-canned-policy", "MinioRemovePolicy", &["iam:DeletePolicy"], |call| policies::remove(call)),
    route("GET", "list-canned-policies", "MinioListPolicies", &["iam:ListPolicies"], |call| policies::list(call)),
    route("GET", "info-canned-policy", "MinioGetPolicy", &["iam:GetPolicy"], |call| policies::info(call)),
    route("POST", "idp/builtin/policy/attach", "MinioAttachPolicy", &["iam:AttachUserPolicy", "iam:AttachGroupPolicy"],
        |call| attachments::change(call, true)),
    route("POST", "idp/builtin/policy/detach", "MinioDetachPolicy", &["iam:DetachUserPolicy", "iam:DetachGroupPolicy"],
        |call| attachments::change(call, false)),
    route("PUT", "set-user-or-group-policy", "MinioSetPolicies", &["iam:AttachUserPolicy", "iam:AttachGroupPolicy"],
        |call| attachments::replace(call)),
    route("GET", "idp/builtin/policy-entities", "MinioListPolicyEntities", &["iam:ListEntitiesForPolicy"],
        |call| attachments::entities(call)),
    route("PUT", "add-service-account", "MinioAddServiceAccount", &["iam:CreateAccessKey"],
        |call| service_accounts::add(call)).or_self(),
    route("POST", "update-service-account", "MinioUpdateServiceAccount", &["iam:UpdateAccessKey"],
        |call| service_accounts::update(call)),
    route("DELETE", "delete-service-account", "MinioRemoveServiceAccount", &["iam:DeleteAccessKey"],
        |call| service_accounts::remove(call)).or_self(),
    route("GET", "info-service-account", "MinioGetServiceAccount", &["iam:ListAccessKeys"],
        |call| service_accounts::info(call)).or_self(),
    route("GET", "info-access-key", "MinioGetAccessKey", &["iam:ListAccessKeys"], |call| service_accounts::info(call)).or_self(),
    route("GET", "list-service-accounts", "MinioListServiceAccounts", &["iam:ListAccessKeys"],
        |call| key_lists::list(call)).or_self(),
    route("GET", "list-access-keys-bulk", "MinioListAccessKeys", &["iam:ListAccessKeys"],
        |call| key_lists::list_by_user(call)).or_self(),
    route("POST", "idp/ldap/policy/attach", "MinioAttachLdapPolicy", &["iam:AttachUserPolicy", "iam:AttachGroupPolicy"],
        |call| attachments::change(call, true)),
    route("POST", "idp/ldap/policy/detach", "MinioDetachLdapPolicy", &["iam:DetachUserPolicy", "iam:DetachGroupPolicy"],
        |call| attachments::change(call, false)),
    route("GET", "idp/ldap/policy-entities", "MinioListLdapPolicyEntities", &["iam:ListEntitiesForPolicy"],
        |call| attachments::entities(call)),
    route("PUT", "idp/ldap/add-service-account", "MinioAddLdapAccessKey", &["iam:CreateAccessKey"],
        |call| service_accounts::add(call)).or_self(),
    route("GET", "idp/ldap/list-access-keys", "MinioListLdapUserKeys", &["iam:ListAccessKeys"],
        |call| key_lists::list_of_person(call)).or_self(),
    route("GET", "idp/ldap/list-access-keys-bulk", "MinioListLdapAccessKeys", &["iam:ListAccessKeys"],
        |call| key_lists::list_by_user(call)).or_self(),
    route("PUT", "set-bucket-quota", "MinioSetBucketQuota", &[quotas::SET, quotas::SET_ANY], |call| quotas::set(call)),
    route("GET", "get-bucket-quota", "MinioGetBucketQuota", &[quotas::GET, quotas::GET_ANY], |call| quotas::get(call)),
    route("GET", "info", "MinioServerInfo", &["iam:MinioServerInfo"], |call| info::show(call)),
    route("GET", "datausageinfo", "MinioDataUsageInfo", &["iam:MinioDataUsageInfo"], |call| usage::of_account(call)),
    route("GET", "accountinfo", "MinioAccountInfo", &["iam:MinioAccountInfo"], |call| usage::of_caller(call)).or(Audience::MinioUsers),
];

/// For any other call, the first word that its path contains names the command to use.
const COMMANDS: &[(&str, &str)] = &[
    ("site-replication", "site"),
    ("health", "doctor"),
    ("idp", "role"),
    ("polic", "policy"),
    ("service-account", "key"),
    ("access-key", "key"),
    ("group", "group"),
    ("user", "user"),
    ("quota", "bucket"),
    ("usage", "bucket"),
    ("heal", "repair"),
    ("export", "export"),
    ("import", "import"),
    ("kms", "kms"),
    ("tier", "tier"),
    ("remote-target", "remote"),
    ("replication", "replication"),
    ("pools", "layout"),
    ("rebalance", "layout"),
    ("config", "config"),
    ("job", "jobs"),
    ("scanner", "jobs"),
    ("info", "status"),
];

/// Where no single command does the job. These come first.
const ADVICE: [(&str, &str); 4] = [
    (
        "/idp-config",
        "providers are settings of the process, so start the gateways with --ldap-url or --oidc-issuer",
    ),
    (
        "/metrics",
        "scrape /metrics on the admin port, or use `ringfort status`",
    ),
    ("/trace", "use `ringfort trace`"),
    ("/log", "read the server's log, or use `ringfort doctor`"),
];

impl Route {
    const fn or(self, audience: Audience) -> Self {
        Self { audience, ..self }
    }

    const fn or_self(self) -> Self {
        self.or(Audience::Subject)
    }

    /// The call at a path after `/minio/`. Versions 3 and 4 of the API agree on these calls.
    ///
    /// # Errors
    /// `NotImplemented`, with the `ringfort` command to use.
    pub fn find(method: &Method, path: &str) -> Result<&'static Self, AdminError> {
        let call = path
            .strip_prefix("admin/v3/")
            .or_else(|| path.strip_prefix("admin/v4/"));
        let mut routes = ROUTES.iter();
        let found = routes.find(|it| it.method == method.as_str() && Some(it.path) == call);
        found.ok_or_else(|| {
            let named = COMMANDS.iter().find(|(word, _)| path.contains(word));
            let advice = match ADVICE
                .iter()
                .find(|(word, _)| format!("/{path}").contains(word))
            {
                Some((_, advice)) => (*advice).to_owned(),
                None => format!(
                    "use `ringfort {}`",
                    named.map_or("help", |(_, command)| command)
                ),
            };
            AdminError::not_implemented(format!(
                "This is Ringfort, which does not have this call of MinIO's admin API: {advice}"
            ))
        })
    }

    /// Whether a call with this parameter `status` revokes something. `None` if it changes no identity, or if only its handler
    /// can tell, from the body.
    pub(super) fn revokes(&self, status: &str) -> Option<bool> {
        match self.path {
            "set-bucket-quota" | "update-service-account" => None,
            "set-user-status" => Some(read_status(status) == Ok(false)),
            "remove-user" | "delete-service-account" => Some(true),
            _ => self.is_change().then_some(false),
        }
    }

    pub(super) fn is_change(&self) -> bool {
        self.method != "GET"
    }
}
