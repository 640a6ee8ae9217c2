//! The messages that create and revoke join tokens.

use crate::endpoints;
use crate::message::Deleted;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

endpoints! {
    /// Creates a join token.
    pub PostToken: POST "/admin/v1/tokens",
        body: CreateToken, response: CreatedToken, status: CREATED;

    /// Revokes a join token.
    pub PostTokenRevocation: POST "/admin/v1/tokens/revoked",
        body: RevokeToken, response: Deleted;
}

/// The role that a token admits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum TokenRole {
    /// A storage node.
    Node,
    /// A gateway.
    Gateway,
}

/// Make a join token.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct CreateToken {
    /// For what.
    pub role: TokenRole,
    /// How long it is valid, in seconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub valid_for_s: Option<u64>,
    /// The name of a node whose disks the joining node takes over.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replace: Option<String>,
}

/// Make a join token worth nothing.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct RevokeToken {
    /// The token.
    pub token: String,
}

/// A join token, good once.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct CreatedToken {
    /// The token.
    pub token: String,
    /// For what.
    pub role: TokenRole,
}
