//! The AWS managed policies that apply to Ringfort. Every account has them, and they never change.

use super::record::{ManagedPolicy, PolicyVersion};
use crate::model::key::IdentityRef;
use ringfort_types::manifest::Extensions;

/// The placeholder id in links to them.
const ID: &str = "aws";

/// Name and document of each.
const AWS_POLICIES: [(&str, &str); 6] = [
    (
        "AdministratorAccess",
        r#"{"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Action": "*", "Resource": "*"}]}"#,
    ),
    (
        "AmazonS3FullAccess",
        r#"{"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Action": "s3:*", "Resource": "*"}]}"#,
    ),
    (
        "AmazonS3ReadOnlyAccess",
        r#"{"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Action": ["s3:Get*", "s3:List*"], "Resource": "*"}]}"#,
    ),
    (
        "IAMFullAccess",
        r#"{"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Action": "iam:*", "Resource": "*"}]}"#,
    ),
    (
        "IAMReadOnlyAccess",
        r#"{"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Action": ["iam:Get*", "iam:List*"], "Resource": "*"}]}"#,
    ),
    (
        "ReadOnlyAccess",
        r#"{"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Action": ["s3:Get*", "s3:List*", "iam:Get*", "iam:List*"], "Resource": "*"}]}"#,
    ),
];

/// 2015-02-06, the day on which the first of them was created.
const CREATED_MS: u64 = 1_423_180_800_000;

/// All of them, by name.
pub fn aws_policies() -> Vec<ManagedPolicy> {
    let policies = AWS_POLICIES.iter();
    let policies = policies.map(|(name, document)| ManagedPolicy {
        account: String::new(),
        name: (*name).to_owned(),
        path: "/".to_owned(),
        id: ID.to_owned(),
        description: String::new(),
        created_ms: CREATED_MS,
        updated_ms: CREATED_MS,
        versions: vec![PolicyVersion {
            number: 1,
            document: (*document).to_owned(),
            created_ms: CREATED_MS,
        }],
        default: 1,
        tags: Vec::new(),
        extensions: Extensions::new(),
    });
    policies.collect()
}

/// The link to the policy with this name.
pub(super) fn link_to(name: &str) -> Option<IdentityRef> {
    let mut policies = AWS_POLICIES.iter();
    let found = policies.find(|(known, _)| known.eq_ignore_ascii_case(name));
    found.map(|(name, _)| IdentityRef {
        name: (*name).to_owned(),
        id: ID.to_owned(),
    })
}

/// The document that a link points to, if it is one of these policies.
pub(super) fn document_of(link: &IdentityRef) -> Option<&'static str> {
    let mut policies = AWS_POLICIES.iter();
    let found = policies.find(|(name, _)| link.id == ID && *name == link.name);
    found.map(|(_, document)| *document)
}

impl IdentityRef {
    /// Whether it points to one of AWS's policies rather than one of the account's.
    pub fn is_of_aws(&self) -> bool {
        self.id == ID
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;
    use ringfort_policy::Policy;

    #[test]
    fn each_is_a_policy_that_a_link_leads_to() {
        for (name, document) in AWS_POLICIES {
            Policy::parse_of_identity(document).unwrap();
            assert_eq!(document_of(&link_to(name).unwrap()), Some(document));
        }
        let arns: Vec<String> = aws_policies().iter().map(ManagedPolicy::arn).collect();
        assert_eq!(arns[1], "arn:aws:iam::aws:policy/AmazonS3FullAccess");
        assert_eq!(link_to("AmazonEC2FullAccess"), None);
        let own = IdentityRef {
            name: "IAMFullAccess".to_owned(),
            id: "ANPA".to_owned(),
        };
        assert_eq!(document_of(&own), None);
    }
}
