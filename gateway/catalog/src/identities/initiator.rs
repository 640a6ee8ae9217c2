//! Which rights a user lacks over the uploads that it has started. Pure.
//!
//! S3 lets an upload's initiator abort it and list its parts, while MinIO asks for these actions. That follows from the user's
//! translated policies, and from any generated denials that are stored in its inline policy `minio`. Those override no `Allow`.

use super::record::Identity;
use super::rules::{INITIATOR_ACTIONS, INITIATOR_SID, MINIO_POLICY};
use crate::model::key::NamedPolicy;
use ringfort_policy::{Context, Effect, Mismatch, Permission, Request, Statement};
use std::sync::Arc;

/// Takes the stored denials out of `policies`, which begin with the user's inline ones. Returns the actions that the user has only
/// where a policy allows them.
pub(super) fn withhold(user: &Identity, policies: &mut [NamedPolicy]) -> Vec<Permission> {
    let mut denials = Vec::new();
    for ((name, _), policy) in user.inline.iter().zip(&mut *policies) {
        if name == MINIO_POLICY {
            let statements = &mut Arc::make_mut(&mut policy.rules).statements;
            denials.extend(statements.extract_if(.., |it| is_stored_denial(it)));
        }
    }
    let translated = policies.iter().filter(|it| it.is_from_minio);
    let uploading: Vec<_> = translated
        .flat_map(|it| &it.rules.statements)
        .filter(|it| it.effect == Effect::Allow && covers(it, Permission::PutObject))
        .collect();
    let is_withheld = |action: &Permission| {
        denials.iter().any(|it| covers(it, *action))
            || uploading.iter().any(|it| !covers(it, *action))
    };
    INITIATOR_ACTIONS.into_iter().filter(is_withheld).collect()
}

/// Whether Ringfort generated this Deny. If an operator has added other actions to it, it is the operator's own and is kept.
fn is_stored_denial(statement: &Statement) -> bool {
    let mut others = Permission::ALL
        .iter()
        .filter(|it| !INITIATOR_ACTIONS.contains(it));
    statement.effect == Effect::Deny
        && statement.sid.as_deref() == Some(INITIATOR_SID)
        && !others.any(|it| covers(statement, *it))
}

fn covers(statement: &Statement, permission: Permission) -> bool {
    let request = Request {
        caller: None,
        action: &format!("s3:{}", permission.name()),
        resource: "",
        context: &Context::default(),
    };
    statement.test(&request) != Err(Mismatch::Action)
}
