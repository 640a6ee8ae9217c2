//! Roles that can be assumed.

use crate::endpoints;
use crate::message::Deleted;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

endpoints! {
    /// Lists an account's roles.
    pub GetRoles(account): GET "/admin/v1/roles/{account}",
        response: RoleList;

    /// Shows a role.
    pub GetRole(account, name): GET "/admin/v1/roles/{account}/{name}",
        response: RoleInfo;

    /// Creates a role.
    pub PostRole(account): POST "/admin/v1/roles/{account}",
        body: RoleInfo, response: RoleInfo, status: CREATED;

    /// Deletes a role and ends its sessions.
    pub DeleteRole(account, name): DELETE "/admin/v1/roles/{account}/{name}",
        response: Deleted;
}

/// A role of an account.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RoleInfo {
    /// Its ARN.
    #[serde(default)]
    pub arn: String,
    /// The account that has it.
    pub account: String,
    /// Its name there.
    pub name: String,
    /// For people.
    #[serde(default)]
    pub description: String,
    /// How long a session may last, in seconds.
    pub session_max_s: u32,
    /// When it was made, milliseconds since 1970.
    #[serde(default)]
    pub created_ms: u64,
    /// Who may assume it, as a policy.
    pub trust: String,
    /// Its own policies: what its sessions may do.
    #[serde(default)]
    pub policies: Vec<RolePolicy>,
    /// The managed policies that it has, by name.
    #[serde(default)]
    pub attached: Vec<String>,
}

/// A policy of a role.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RolePolicy {
    /// Its name.
    pub name: String,
    /// The document.
    pub document: String,
}

/// The roles.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RoleList {
    /// By name.
    pub roles: Vec<RoleInfo>,
}
