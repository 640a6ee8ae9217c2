//! Refuses the policies that MinIO refuses. A misspelt denial must not pass as one that has no translation.

use super::document::{Statement, items};
use super::resources::ARN;
use ringfort_policy::matches_wildcards;
use serde::Deserialize as _;
use serde_json::Value;

/// MinIO's S3 actions that stand for nothing here.
const OWN_ACTIONS: [&str; 4] = [
    "s3:GetObjectVersionForReplication",
    "s3:ListenNotification",
    "s3:PutObjectFanOut",
    "s3:ResetBucketReplicationState",
];
const OTHER_SERVICES: [&str; 3] = ["admin:", "kms:", "sts:"];

/// The error is a sentence about the first mistake.
pub(super) fn check(policy: &Value) -> Result<(), String> {
    if policy["Version"] != "2012-10-17" {
        return Err("its Version must be 2012-10-17".to_owned());
    }
    let is_known = |name: &&String| ["Version", "Statement", "Id"].contains(&name.as_str());
    let mut names = policy.as_object().into_iter().flat_map(|it| it.keys());
    if let Some(name) = names.find(|name| !is_known(name)) {
        return Err(format!("it has the unknown element {name:?}"));
    }
    for (index, written) in items(&policy["Statement"]).iter().enumerate() {
        Statement::deserialize(written)
            .map_err(|error| error.to_string())
            .and_then(|statement| check_statement(&statement))
            .map_err(|why| format!("statement {}: {why}", index + 1))?;
    }
    Ok(())
}

fn check_statement(statement: &Statement) -> Result<(), String> {
    if statement.action.is_empty() == statement.not_action.is_empty() {
        return Err("it needs either Action or NotAction".to_owned());
    }
    let is_of_other = |action: &str| OTHER_SERVICES.iter().any(|it| action.starts_with(it));
    let is_own = |action: &str| OWN_ACTIONS.iter().any(|it| matches_wildcards(action, it));
    let mut foreign = statement.foreign_actions().into_iter();
    if let Some(action) = foreign.find(|it| !is_of_other(it) && !is_own(it)) {
        return Err(format!("there is no action {action:?}"));
    }
    if statement.action.iter().any(|it| is_of_other(it)) {
        return Ok(());
    }
    if statement.resource.is_empty() == statement.not_resource.is_empty() {
        return Err("it needs either Resource or NotResource".to_owned());
    }
    let is_valid = |arn: &str| {
        let pattern = arn.strip_prefix(ARN);
        arn.starts_with('*') || pattern.is_some_and(|it| !it.is_empty() && !it.starts_with('/'))
    };
    let mut resources = statement.resource.iter().chain(&statement.not_resource);
    match resources.find(|it| !is_valid(it)) {
        Some(arn) => Err(format!("{arn:?} is no resource of S3")),
        None => Ok(()),
    }
}
