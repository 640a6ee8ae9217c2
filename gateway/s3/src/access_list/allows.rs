//! Maps the grants of access control lists (ACLs) to the policy actions that they allow
//! (<https://docs.aws.amazon.com/AmazonS3/latest/userguide/acl-overview.html#permissions>). Policies and the rights of access
//! keys are evaluated elsewhere.

use ringfort_types::access_list::{AccessList, Grantee, Permission};

/// The sender of a request, as far as access control lists (ACLs) distinguish senders.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AclRequester<'a> {
    /// A requester with an access key of this account.
    Account(&'a str),
    /// An anonymous requester.
    Anybody,
}

/// The policy actions that each permission in a bucket's ACL stands for.
const BY_BUCKET: [(Permission, &[&str]); 4] = [
    (
        Permission::Read,
        &[
            "ListBucket",
            "ListBucketVersions",
            "ListBucketMultipartUploads",
        ],
    ),
    (
        Permission::Write,
        &[
            "PutObject",
            // An upload that sets an ACL on its new object needs `PutObjectAcl` as well as `PutObject`.
            "PutObjectAcl",
            "DeleteObject",
        ],
    ),
    (Permission::ReadAcp, &["GetBucketAcl"]),
    (Permission::WriteAcp, &["PutBucketAcl"]),
];

/// The policy actions that each permission in an object's ACL stands for.
const BY_OBJECT: [(Permission, &[&str]); 3] = [
    (
        Permission::Read,
        &[
            "GetObject",
            "GetObjectVersion",
            "GetObjectAttributes",
            "GetObjectVersionAttributes",
        ],
    ),
    (
        Permission::ReadAcp,
        &["GetObjectAcl", "GetObjectVersionAcl"],
    ),
    (
        Permission::WriteAcp,
        &["PutObjectAcl", "PutObjectVersionAcl"],
    ),
];

/// Whether an object's ACL can grant this policy action.
pub fn is_by_object(name: &str) -> bool {
    BY_OBJECT.iter().any(|(_, names)| names.contains(&name))
}

/// Returns the policy actions, such as `ListBucket`, that a bucket's ACL grants to `asker`.
pub fn granted_by_bucket(list: &AccessList, asker: AclRequester<'_>) -> Vec<&'static str> {
    granted(&BY_BUCKET, list, asker)
}

/// Returns the policy actions, such as `GetObject`, that an object's ACL grants to `asker`.
pub fn granted_by_object(list: &AccessList, asker: AclRequester<'_>) -> Vec<&'static str> {
    granted(&BY_OBJECT, list, asker)
}

fn granted(
    table: &[(Permission, &[&'static str])],
    list: &AccessList,
    asker: AclRequester<'_>,
) -> Vec<&'static str> {
    let rows = table.iter();
    rows.filter(|(permission, _)| allows(list, asker, *permission))
        .flat_map(|(_, names)| names.iter().copied())
        .collect()
}

/// Whether an ACL grants the requester a permission.
fn allows(list: &AccessList, asker: AclRequester<'_>, permission: Permission) -> bool {
    // An owner can always read and change the ACL.
    let is_of_list = matches!(permission, Permission::ReadAcp | Permission::WriteAcp);
    if is_of_list && asker == AclRequester::Account(&list.owner) {
        return true;
    }
    list.grants().iter().any(|grant| {
        let is_enough = [permission, Permission::FullControl].contains(&grant.permission);
        let is_meant = match (&grant.grantee, asker) {
            (Grantee::AllUsers, _) | (Grantee::AuthenticatedUsers, AclRequester::Account(_)) => {
                true
            }
            (Grantee::Account(account), AclRequester::Account(asker)) => account == asker,
            _ => false,
        };
        is_enough && is_meant
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use ringfort_types::access_list::Grant;

    fn list(grantee: Grantee, permission: Permission) -> AccessList {
        let grant = Grant {
            grantee,
            permission,
        };
        AccessList::new("owner", vec![grant])
    }

    const ALL: [Permission; 4] = [
        Permission::Read,
        Permission::Write,
        Permission::ReadAcp,
        Permission::WriteAcp,
    ];

    #[test]
    fn a_grant_gives_its_permission_to_its_grantee_and_nothing_else() {
        let account = Grantee::Account("a".to_owned());

        for (grantee, account_a, account_b, anybody) in [
            (account, true, false, false),
            (Grantee::AuthenticatedUsers, true, true, false),
            (Grantee::AllUsers, true, true, true),
            (Grantee::LogDelivery, false, false, false),
        ] {
            let askers = [
                (AclRequester::Account("a"), account_a),
                (AclRequester::Account("b"), account_b),
                (AclRequester::Anybody, anybody),
            ];
            for (granted, asked) in ALL.iter().flat_map(|one| ALL.map(|other| (*one, other))) {
                let list = list(grantee.clone(), granted);
                for (asker, is_meant) in askers {
                    let is_allowed = allows(&list, asker, asked);
                    assert_eq!(
                        is_allowed,
                        is_meant && granted == asked,
                        "{list:?} {asker:?}"
                    );
                }
            }
            let all = list(grantee.clone(), Permission::FullControl);
            for (asker, is_meant) in askers {
                assert!(
                    ALL.iter()
                        .all(|asked| allows(&all, asker, *asked) == is_meant)
                );
            }
        }
    }

    #[test]
    fn an_owner_who_was_granted_nothing_can_still_change_that() {
        let list = AccessList::new("owner", Vec::new());
        let may = ALL.map(|asked| allows(&list, AclRequester::Account("owner"), asked));
        assert_eq!(may, [false, false, true, true]);
        assert!(!allows(&list, AclRequester::Anybody, Permission::WriteAcp));
    }

    #[test]
    fn a_permission_has_the_names_of_policies() {
        let full = list(Grantee::AllUsers, Permission::FullControl);
        let by_bucket = granted_by_bucket(&full, AclRequester::Anybody);
        assert!(by_bucket.contains(&"ListBucket") && by_bucket.contains(&"PutObject"));
        // An ACL cannot allow deleting a version or the bucket. That is reserved for the bucket's owner.
        for other in ["DeleteObjectVersion", "DeleteBucket", "GetObject"] {
            assert!(!by_bucket.contains(&other), "{other}");
        }
        let read = list(Grantee::AllUsers, Permission::Read);
        let by_object = granted_by_object(&read, AclRequester::Anybody);
        assert!(by_object.contains(&"GetObject") && !by_object.contains(&"GetObjectAcl"));
        assert!(by_object.iter().all(|name| is_by_object(name)));
        assert!(!is_by_object("GetObjectTagging"));
    }
}
