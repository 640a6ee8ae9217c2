//! Roles that can be assumed.

use crate::client::{AdminClient, AdminError, segment};
use crate::message::Deleted;
use http::Method;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The path of the roles; behind it, an account, and the name of one.
pub const ROLES_PATH: &str = "/admin/v1/roles";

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

fn path_of(account: &str) -> String {
    format!("{ROLES_PATH}/{}", segment(account))
}

fn path_of_one(account: &str, name: &str) -> String {
    format!("{}/{}", path_of(account), segment(name))
}

impl AdminClient {
    /// Makes a role; its ARN and its time are up to the cluster.
    ///
    /// # Errors
    /// See [`AdminError`].
    pub async fn create_role(&self, role: &RoleInfo) -> Result<RoleInfo, AdminError> {
        let path = path_of(&role.account);
        self.call(Method::POST, &path, Some(role)).await
    }

    /// The roles of an account.
    ///
    /// # Errors
    /// See [`AdminError`].
    pub async fn list_roles(&self, account: &str) -> Result<RoleList, AdminError> {
        self.call(Method::GET, &path_of(account), None::<&()>).await
    }

    /// One role.
    ///
    /// # Errors
    /// See [`AdminError`].
    pub async fn role(&self, account: &str, name: &str) -> Result<RoleInfo, AdminError> {
        self.call(Method::GET, &path_of_one(account, name), None::<&()>)
            .await
    }

    /// Deletes a role with its policies. Answers once its sessions have ended.
    ///
    /// # Errors
    /// See [`AdminError`].
    pub async fn delete_role(&self, account: &str, name: &str) -> Result<Deleted, AdminError> {
        self.call(Method::DELETE, &path_of_one(account, name), None::<&()>)
            .await
    }
}
