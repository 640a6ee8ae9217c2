//! Users, groups and managed policies of accounts.

use crate::endpoints;
use crate::people::PersonInfo;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

endpoints! {
    /// Enables or disables an access key.
    pub PutKeyStatus(id): PUT "/admin/v1/keys/{id}",
        body: KeyStatus, response: KeyStatus;

    /// Lists an account's users, groups and managed policies.
    pub GetIdentities(account): GET "/admin/v1/identities/{account}",
        response: IdentityList;

    /// Changes a user, a group or a managed policy.
    pub PostIdentityChange(account): POST "/admin/v1/identities/{account}",
        body: IdentityChange, response: IdentityChanged;
}

/// The users, groups and managed policies of an account.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct IdentityList {
    /// Its name.
    pub account: String,
    /// The number that stands for it in ARNs.
    pub account_id: String,
    /// By name.
    pub users: Vec<IdentityInfo>,
    /// By name.
    pub groups: Vec<IdentityInfo>,
    /// By name.
    pub policies: Vec<PolicyInfo>,
}

/// A user or a group.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct IdentityInfo {
    /// Its name.
    pub name: String,
    /// As policies name it.
    pub arn: String,
    /// Its id: recreating the name gives a new one.
    pub id: String,
    /// Milliseconds since 1970.
    pub created_ms: u64,
    /// The groups that an administrator has put a user in.
    pub groups: Vec<String>,
    /// The managed policies that are attached to it.
    pub attached: Vec<String>,
    /// Its own policies.
    pub inline: Vec<InlinePolicy>,
    /// The ids of a user's access keys.
    pub access_keys: Vec<String>,
    /// Whether it is disabled.
    #[serde(default)]
    pub is_disabled: bool,
    /// Set if the user is a person from a provider.
    #[serde(default)]
    pub person: Option<PersonInfo>,
    /// The provider's groups whose people are in a group: `ldap:DN` or `oidc:VALUE`.
    #[serde(default)]
    pub links: Vec<String>,
}

/// A policy of a user or a group by itself.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct InlinePolicy {
    /// Its name.
    pub name: String,
    /// As it was set.
    pub document: String,
}

/// A managed policy.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PolicyInfo {
    /// Its name.
    pub name: String,
    /// As policies and clients name it.
    pub arn: String,
    /// For people.
    pub description: String,
    /// Milliseconds since 1970.
    pub created_ms: u64,
    /// When it was last changed, milliseconds since 1970.
    pub updated_ms: u64,
    /// As it was set.
    pub document: String,
}

/// A change of an account's users, groups or policies.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(tag = "change", rename_all = "kebab-case", deny_unknown_fields)]
pub enum IdentityChange {
    /// Make a user, which may do nothing yet.
    CreateUser {
        /// Its name.
        name: String,
    },
    /// Delete a user and its access keys.
    DeleteUser {
        /// Its name.
        name: String,
    },
    /// Refuse a user's access keys and sessions until it is enabled.
    DisableUser {
        /// Its name.
        name: String,
    },
    /// Enable a user. Keys that were disabled themselves stay so.
    EnableUser {
        /// Its name.
        name: String,
    },
    /// Creates or replaces an inline policy of a user.
    SetUserPolicy {
        /// The user.
        user: String,
        /// The policy's name.
        name: String,
        /// The policy.
        document: String,
    },
    /// Make a group.
    CreateGroup {
        /// Its name.
        name: String,
    },
    /// Delete a group. Its users stay.
    DeleteGroup {
        /// Its name.
        name: String,
    },
    /// Put a user into a group.
    AddToGroup {
        /// The user.
        user: String,
        /// The group.
        group: String,
    },
    /// Take a user out of a group.
    RemoveFromGroup {
        /// The user.
        user: String,
        /// The group.
        group: String,
    },
    /// Put all people of one of the provider's groups into a group.
    LinkGroup {
        /// The group.
        group: String,
        /// `ldap:DN`, or `oidc:VALUE` for a value of the groups claim.
        link: String,
    },
    /// Remove a link from a group.
    UnlinkGroup {
        /// The group.
        group: String,
        /// The link. A DN may have any spelling.
        link: String,
    },
    /// Make a managed policy, or replace its document.
    SetPolicy {
        /// Its name.
        name: String,
        /// In AWS's language.
        document: String,
    },
    /// Delete a managed policy that nobody has.
    DeletePolicy {
        /// Its name.
        name: String,
    },
    /// Attach a managed policy: one of the account, or of AWS's.
    Attach {
        /// Its name.
        policy: String,
        /// Who gets it.
        to: Holder,
    },
    /// Detach a managed policy.
    Detach {
        /// Its name.
        policy: String,
        /// Who has it.
        from: Holder,
    },
}

/// Who has a policy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum Holder {
    /// The user of this name.
    User(String),
    /// The group of this name.
    Group(String),
}

/// A change that was made.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct IdentityChanged {
    /// The account.
    pub account: String,
    /// What was done, in words.
    pub done: String,
}

/// Whether an access key can be used.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct KeyStatus {
    /// Whether it can.
    pub is_active: bool,
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Other programs write these too.
    #[test]
    fn a_change_reads_as_its_name_and_its_fields() {
        let change = IdentityChange::Attach {
            policy: "read".to_owned(),
            to: Holder::User("alice".to_owned()),
        };
        let text = r#"{"change":"attach","policy":"read","to":{"user":"alice"}}"#;
        assert_eq!(serde_json::to_string(&change).ok().as_deref(), Some(text));
        assert_eq!(serde_json::from_str(text).ok(), Some(change));
        let odd = r#"{"change":"delete-user","name":"a","force":true}"#;
        assert!(serde_json::from_str::<IdentityChange>(odd).is_err());
    }
}
