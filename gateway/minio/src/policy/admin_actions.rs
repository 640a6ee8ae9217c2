//! Translates MinIO's `admin:` actions into IAM's. Those govern one account, and never the cluster.

use super::document::{Effect, Statement};
use ringfort_policy::matches_wildcards;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};

const ALL: &str = "admin:*";

/// MinIO's action, the IAM actions that the same calls need, and whether allowing it grants them. It does not where IAM's would
/// also allow calls that need another of MinIO's actions.
#[rustfmt::skip]
const COUNTERPARTS: &[(&str, &[&str], bool)] = &[
    ("AddUserToGroup", &["AddUserToGroup", "CreateGroup"], true),
    ("AttachUserOrGroupPolicy", ATTACHING, true),
    ("CreatePolicy", &["CreatePolicy", "CreatePolicyVersion"], true),
    ("CreateServiceAccount", &["CreateAccessKey"], true),
    // Whoever may set any user's secret can act as that user.
    ("CreateUser", &["CreateUser", "CreateAccessKey", "UpdateAccessKey"], true),
    ("DataUsageInfo", &["MinioDataUsageInfo"], true),
    ("DeletePolicy", &["DeletePolicy"], true),
    ("DeleteUser", &["DeleteUser", "DeleteAccessKey"], true),
    ("DisableGroup", &["PutGroupPolicy"], false),
    ("DisableUser", &["UpdateAccessKey"], false),
    ("EnableGroup", &["PutGroupPolicy", "DeleteGroupPolicy"], false),
    ("EnableUser", &["UpdateAccessKey"], false),
    ("GetBucketQuota", &["MinioGetBucketQuota"], true),
    ("GetGroup", &["GetGroup", "ListAttachedGroupPolicies"], true),
    ("GetPolicy", &["GetPolicy", "GetPolicyVersion"], true),
    ("GetUser", &["GetUser", "ListAttachedUserPolicies", "ListGroupsForUser"], true),
    ("ListGroups", &["ListGroups"], true),
    ("ListServiceAccounts", &["ListAccessKeys"], true),
    ("ListUserPolicies", &["ListPolicies", "GetPolicyVersion", "ListEntitiesForPolicy", "ListAttachedGroupPolicies",
        "ListAttachedUserPolicies"], true),
    ("ListUsers", &["ListUsers", "ListAttachedUserPolicies", "ListGroupsForUser"], true),
    ("RemoveServiceAccount", &["DeleteAccessKey"], false),
    ("RemoveUserFromGroup", &["RemoveUserFromGroup", "DeleteGroup"], true),
    ("ServerInfo", &["MinioServerInfo"], true),
    ("SetBucketQuota", &["MinioSetBucketQuota"], true),
    ("UpdatePolicyAssociation", ATTACHING, true),
    ("UpdateServiceAccount", &["UpdateAccessKey"], false),
];

const ATTACHING: &[&str] = &[
    "AttachGroupPolicy",
    "AttachUserPolicy",
    "DetachGroupPolicy",
    "DetachUserPolicy",
];

/// The statement for IAM, if this one speaks of MinIO's admin API. MinIO ignores its resources. With a condition, an `Allow`
/// grants nothing, and a `Deny` always applies.
pub(super) fn translate(statement: &Statement) -> Option<Value> {
    let is_deny = statement.effect == Effect::Deny;
    let names = |action: &str| {
        let matches = |pattern: &String| matches_wildcards(pattern, action);
        if is_deny {
            (statement.action.is_empty() || statement.action.iter().any(matches))
                && !statement.not_action.iter().any(matches)
        } else {
            let mut patterns = statement.action.iter();
            patterns.any(|it| is_granting(statement, it) && matches(it))
        }
    };
    let mut actions = BTreeSet::new();
    for (action, counterparts, is_granted) in COUNTERPARTS {
        if (is_deny || *is_granted) && names(&format!("admin:{action}")) {
            actions.extend(counterparts.iter().map(|it| format!("iam:{it}")));
        }
    }
    let has_all = |it: &String| it == ALL || is_deny && it == "*";
    if statement.action.iter().any(has_all) && names(ALL) && statement.not_action.is_empty() {
        actions = BTreeSet::from(["iam:*".to_owned()]);
    }
    (!actions.is_empty())
        .then(|| json!({"Effect": statement.effect, "Action": actions, "Resource": "*"}))
}

/// Whether this action of an `Allow` grants anything here.
pub(super) fn grants(statement: &Statement, pattern: &str) -> bool {
    let mut granted = COUNTERPARTS.iter().filter(|(.., is_granted)| *is_granted);
    is_granting(statement, pattern)
        && granted.any(|(action, ..)| matches_wildcards(pattern, &format!("admin:{action}")))
}

/// A bare `*` is meant for S3, so only a spelled-out `admin:` makes an administrator.
fn is_granting(statement: &Statement, pattern: &str) -> bool {
    pattern.starts_with("admin:")
        && statement.not_action.is_empty()
        && statement.condition.as_ref().is_none_or(BTreeMap::is_empty)
}
