//! Writes users, groups and policies as they appear in IAM's responses.

use crate::query_api::Reply;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use ringfort_catalog::{Identity, IdentityKind, ManagedPolicy, PolicyVersion};

/// The contents of `User`, `Group` or `Role`.
pub(super) fn identity(reply: &mut Reply, kind: IdentityKind, identity: &Identity) {
    let (name, id) = match kind {
        IdentityKind::User => ("UserName", "UserId"),
        IdentityKind::Group => ("GroupName", "GroupId"),
        IdentityKind::Role => ("RoleName", "RoleId"),
    };
    reply.text("Path", &identity.path);
    reply.text(name, &identity.name);
    reply.text(id, &identity.id);
    reply.text("Arn", &identity.arn(kind));
    reply.time("CreateDate", identity.created_ms);
}

/// `Tags`, if there are any.
pub(super) fn tags(reply: &mut Reply, tags: &[(String, String)]) {
    if tags.is_empty() {
        return;
    }
    reply.list("Tags", tags, |reply, (key, value)| {
        reply.text("Key", key).text("Value", value);
    });
}

/// The contents of `Policy`.
pub(super) fn policy(reply: &mut Reply, policy: &ManagedPolicy, attached: usize) {
    reply.text("PolicyName", &policy.name);
    reply.text("PolicyId", &policy.id);
    reply.text("Arn", &policy.arn());
    reply.text("Path", &policy.path);
    reply.text("DefaultVersionId", &format!("v{}", policy.default));
    reply.text("AttachmentCount", &attached.to_string());
    reply.text("PermissionsBoundaryUsageCount", "0");
    reply.text("IsAttachable", "true");
    if !policy.description.is_empty() {
        reply.text("Description", &policy.description);
    }
    reply.time("CreateDate", policy.created_ms);
    reply.time("UpdateDate", policy.updated_ms);
}

/// The contents of `PolicyVersion`.
pub(super) fn version(
    reply: &mut Reply,
    version: &PolicyVersion,
    is_default: bool,
    has_document: bool,
) {
    if has_document {
        reply.text("Document", &encoded(&version.document));
    }
    reply.text("VersionId", &format!("v{}", version.number));
    reply.text("IsDefaultVersion", &is_default.to_string());
    reply.time("CreateDate", version.created_ms);
}

/// Policy documents are URL-encoded in responses.
pub(super) fn encoded(document: &str) -> String {
    utf8_percent_encode(document, NON_ALPHANUMERIC).to_string()
}
