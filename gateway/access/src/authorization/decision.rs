//! One decision: a requester, a permission, a bucket or an object.
//!
//! Follows AWS (<https://docs.aws.amazon.com/IAM/latest/UserGuide/reference_policies_evaluation-logic.html>): a denial in the
//! bucket's policy or in one of the requester's own always wins. Within the owner's account, either the key's rights or the
//! bucket's policy suffice; a key of another account needs both, and an anonymous request needs the bucket's policy. Access lists
//! can allow what a policy could, but only a bucket's own account decides who may use it.

use super::identity::{self, GrantScope, IdentityDecision, StatementPosition};
use super::minio_versions;
use ringfort_catalog::{AccessKey, Bucket, Role};
use ringfort_policy::{Audience, Grant, Permission, Request, Verdict};

/// The remote that leads to the paired site. The admin API, which this crate does not depend on, has the same name for it.
const SITE_REMOTE: &str = "peer-site";

/// What the paired site may do to a shared bucket, regardless of the bucket's policy. That policy is copied from the leader, and
/// must not block the replication of its own bucket.
const PEER_SITE: [Permission; 8] = [
    Permission::GetBucketVersioning,
    Permission::GetBucketObjectLockConfiguration,
    Permission::GetLifecycleConfiguration,
    Permission::ListBucketVersions,
    Permission::ReplicateObject,
    Permission::ReplicateDelete,
    Permission::ReplicateTags,
    Permission::DeleteObjectVersion,
];

/// What is to be decided.
pub struct AccessRequest<'a> {
    /// The key that signed the request; `None`: an anonymous request.
    pub requester: Option<&'a AccessKey>,
    pub permission: Permission,
    pub bucket: &'a Bucket,
    /// What the bucket's policy says.
    pub policy: Verdict,
    /// What the requester's own policies say.
    pub own: IdentityDecision,
    pub access_list: &'a AccessList<'a>,
}

/// What access lists say about a request.
pub struct AccessList<'a> {
    /// The account that owns the object, or the bucket if no object is named.
    pub owner: &'a str,
    /// The permissions that they grant the requester, by their names in policies.
    pub granted: Vec<&'static str>,
}

/// A decision and its reason. Statements are counted from 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Decision {
    /// The access key's own rights allow it.
    AllowedByKey,
    /// This statement of the requester's policies allows it.
    AllowedByOwn(StatementPosition),
    /// The owner's administrators can always change a policy, whatever it denies.
    AllowedToOwner,
    /// This statement allows it.
    AllowedByPolicy(usize),
    /// An access list allows it.
    AllowedByList,
    /// This statement denies it.
    DeniedByPolicy(usize),
    /// This statement of the requester's policies denies it.
    DeniedByOwn(StatementPosition),
    /// This policy, which must allow everything that the key does, does not.
    OutsideLimit(usize),
    /// The key's role or its list of buckets does not cover it.
    DeniedByKey,
    /// The public access block disables this statement for everybody but the owner.
    Blocked(usize),
    /// This statement allows it, but the permission is reserved for the bucket's account.
    OwnersOnly(usize),
    /// Nothing allows it.
    NotAllowed,
}

impl Decision {
    /// Whether a policy's statement denies it, as opposed to nothing allowing it.
    pub const fn is_explicit_denial(self) -> bool {
        matches!(self, Self::DeniedByPolicy(_) | Self::DeniedByOwn(_))
    }

    pub const fn is_allowed(self) -> bool {
        matches!(
            self,
            Self::AllowedByKey
                | Self::AllowedByOwn(_)
                | Self::AllowedToOwner
                | Self::AllowedByPolicy(_)
                | Self::AllowedByList
        )
    }
}

/// What the bucket's policy and the requester's own say about a request.
pub fn judge(
    bucket: &Bucket,
    requester: Option<&AccessKey>,
    asked: &Request<'_>,
) -> (Verdict, IdentityDecision) {
    let policy = bucket.policy.as_ref();
    let policy = policy.map_or(Verdict::Silent, |it| it.rules.judge(asked));
    let own = requester.map_or(IdentityDecision::ByRole, |key| identity::ask(key, asked));
    match (requester, policy, own) {
        (None, Verdict::Allowed(..), _) if minio_versions::withholds(bucket, None, asked) => {
            (Verdict::Silent, own)
        }
        (Some(_), _, IdentityDecision::Allowed(_) | IdentityDecision::ByRole)
            if minio_versions::withholds(bucket, requester, asked) =>
        {
            (policy, IdentityDecision::Silent)
        }
        _ => (policy, own),
    }
}

/// Whether the requester has the permission.
pub fn decide(asked: &AccessRequest<'_>) -> Decision {
    let (bucket, owner) = (asked.bucket, asked.access_list.owner);
    if asked.requester.is_some_and(AccessKey::is_of_peer_site) {
        return match PEER_SITE.contains(&asked.permission) && is_shared_with_peer(bucket) {
            true => Decision::AllowedByKey,
            false => Decision::DeniedByKey,
        };
    }
    if asked.requester.is_some_and(|key| undoes_policy(key, asked)) {
        return Decision::AllowedToOwner;
    }
    // A policy speaks for the bucket's owner, not for other accounts that own objects in it.
    let allowed = match asked.policy {
        Verdict::Denied(statement) => return Decision::DeniedByPolicy(statement),
        Verdict::Allowed(statement, grant) if owner == bucket.owner => Some((statement, grant)),
        Verdict::Allowed(..) | Verdict::Silent => None,
    };
    let is_granted = asked.access_list.granted.contains(&asked.permission.name());
    if let Some(key) = asked.requester {
        let level = asked.permission.level();
        let consent = match asked.own {
            IdentityDecision::Denied(place) => return Decision::DeniedByOwn(place),
            IdentityDecision::Outside(limit) => return Decision::OutsideLimit(limit),
            IdentityDecision::Allowed(place) if key.owner == owner => {
                return Decision::AllowedByOwn(place);
            }
            IdentityDecision::Allowed(_) => GrantScope::WithOwner,
            IdentityDecision::Silent => GrantScope::None,
            IdentityDecision::ByRole => identity::consent(key, level, bucket, owner),
        };
        match consent {
            GrantScope::Full => return Decision::AllowedByKey,
            GrantScope::WithOwner => {}
            GrantScope::None => {
                // A grant to the owner's whole account is not enough: each key's own rights decide its share.
                return match allowed {
                    Some((statement, grant)) if key.owner == owner && grant > Grant::Account => {
                        Decision::AllowedByPolicy(statement)
                    }
                    _ if asked.own == IdentityDecision::Silent => Decision::NotAllowed,
                    _ => Decision::DeniedByKey,
                };
            }
        }
    }
    let is_of_account = asked.requester.is_some_and(|key| key.owner == bucket.owner);
    let is_shut = is_restricted(bucket) && !is_of_account;
    match allowed {
        _ if is_granted && !is_shut => Decision::AllowedByList,
        Some((statement, _))
            if !is_of_account && asked.permission.audience() == Audience::Account =>
        {
            Decision::OwnersOnly(statement)
        }
        Some((statement, _)) if is_shut => Decision::Blocked(statement),
        Some((statement, _)) => Decision::AllowedByPolicy(statement),
        None => Decision::NotAllowed,
    }
}

/// Whether the bucket follows the paired site, or is followed by it. A copy's role names that site, and an original has a link there.
fn is_shared_with_peer(bucket: &Bucket) -> bool {
    let peer = bucket.role.as_ref().and_then(|it| it.peer.as_ref());
    let rules = bucket.settings.replication.iter();
    let mut partners = rules.flat_map(|it| it.destinations()).chain(peer);
    partners.any(|it| it.remote == SITE_REMOTE)
}

/// Whether this is a request about the bucket's policy, from a key that can always change it.
fn undoes_policy(key: &AccessKey, asked: &AccessRequest<'_>) -> bool {
    let is_owners = key.owner == asked.bucket.owner
        && key.buckets.is_none()
        && asked.own == IdentityDecision::ByRole;
    let is_about_policy = matches!(
        asked.permission,
        Permission::GetBucketPolicy | Permission::PutBucketPolicy | Permission::DeleteBucketPolicy
    );
    is_owners && key.role == Role::Admin && is_about_policy
}

/// Whether the public access block shuts out everybody but the bucket's account.
pub fn is_restricted(bucket: &Bucket) -> bool {
    let block = bucket.access_block();
    let policy = bucket.policy.as_ref();
    block.restrict && policy.is_some_and(|policy| policy.rules.is_public())
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;
    use ringfort_catalog::testing::{bucket, key};
    use ringfort_catalog::{BucketPolicy, BucketRole, RoleState, SITE_KEY_ID, Term};
    use ringfort_policy::Policy;
    use ringfort_s3::public_access_block::PublicAccessBlock;
    use ringfort_s3::replication::ReplicationDestination;
    use std::sync::Arc;

    const GET: Permission = Permission::GetObject;
    const PUT: Permission = Permission::PutObject;
    const SET_POLICY: Permission = Permission::PutBucketPolicy;

    const BY_ACCOUNT: Verdict = Verdict::Allowed(3, Grant::Account);
    const BY_USER: Verdict = Verdict::Allowed(3, Grant::User);
    const BY_EVERYONE: Verdict = Verdict::Allowed(3, Grant::Everyone);

    fn decided(
        requester: Option<&AccessKey>,
        permission: Permission,
        policy: Verdict,
        granted: &[&'static str],
    ) -> Decision {
        decide(&AccessRequest {
            requester,
            permission,
            bucket: &bucket("theirs", "b"),
            policy,
            own: IdentityDecision::ByRole,
            access_list: &AccessList {
                owner: "b",
                granted: granted.to_vec(),
            },
        })
    }

    #[test]
    fn the_paired_site_reaches_only_buckets_that_follow() {
        let mut peer = key(SITE_KEY_ID, Role::ReadOnly, Some(&[]));
        SITE_KEY_ID.clone_into(&mut peer.id);
        for (remote, expected) in [
            (None, false),
            (Some("dr"), false),
            (Some(SITE_REMOTE), true),
        ] {
            let mut copy = bucket("theirs", "b");
            copy.role = remote.map(|remote| BucketRole {
                state: RoleState::Secondary,
                term: Term::default(),
                peer: Some(ReplicationDestination {
                    remote: remote.to_owned(),
                    bucket: "theirs".to_owned(),
                }),
                since_ms: 0,
            });
            let decision = decide(&AccessRequest {
                requester: Some(&peer),
                permission: Permission::DeleteObjectVersion,
                bucket: &copy,
                policy: Verdict::Silent,
                own: IdentityDecision::ByRole,
                access_list: &AccessList {
                    owner: "b",
                    granted: Vec::new(),
                },
            });
            assert_eq!(decision.is_allowed(), expected, "{remote:?}");
        }
    }

    #[test]
    fn whoever_has_not_signed_may_what_a_policy_or_a_list_allows() {
        assert_eq!(
            decided(None, GET, Verdict::Silent, &[]),
            Decision::NotAllowed
        );
        assert_eq!(
            decided(None, GET, BY_EVERYONE, &[]),
            Decision::AllowedByPolicy(3)
        );
        assert_eq!(
            decided(None, GET, Verdict::Silent, &["PutObject"]),
            Decision::NotAllowed
        );
        let listed = decided(None, GET, Verdict::Silent, &["PutObject", "GetObject"]);
        assert_eq!(listed, Decision::AllowedByList);
        let denied = decided(None, GET, Verdict::Denied(1), &["GetObject"]);
        assert_eq!(denied, Decision::DeniedByPolicy(1));
    }

    #[test]
    fn another_account_needs_its_own_rights_and_the_owners_consent() {
        let reader = key("a", Role::ReadOnly, None);
        let elsewhere = key("a", Role::Admin, Some(&["mine"]));
        let decided = |key, permission, policy| decided(Some(key), permission, policy, &[]);
        assert_eq!(decided(&reader, GET, Verdict::Silent), Decision::NotAllowed);
        assert_eq!(
            decided(&reader, GET, BY_ACCOUNT),
            Decision::AllowedByPolicy(3)
        );
        assert_eq!(decided(&reader, PUT, BY_EVERYONE), Decision::DeniedByKey);
        assert_eq!(decided(&elsewhere, GET, BY_EVERYONE), Decision::DeniedByKey);
    }

    #[test]
    fn no_policy_lets_others_say_who_may_use_a_bucket() {
        let guest = key("a", Role::Admin, None);
        let of_account = key("b", Role::ReadOnly, None);
        let named = |name| Permission::find(name).unwrap();
        for name in [
            "s3:GetBucketPolicy",
            "s3:PutBucketPolicy",
            "s3:DeleteBucketPolicy",
            "s3:PutBucketPublicAccessBlock",
            "s3:PutBucketOwnershipControls",
            "s3:PutEncryptionConfiguration",
            "s3:PutReplicationConfiguration",
            "s3:ReplicateObject",
            "s3:ReplicateTags",
            "s3:ReplicateDelete",
        ] {
            for other in [None, Some(&guest)] {
                let decision = decided(other, named(name), BY_USER, &[]);
                assert_eq!(decision, Decision::OwnersOnly(3), "{name}");
            }
            let decision = decided(Some(&of_account), named(name), BY_USER, &[]);
            assert!(decision.is_allowed(), "{name}");
        }
        for name in ["s3:BypassGovernanceRetention", "s3:PutBucketAcl"] {
            let decision = decided(Some(&guest), named(name), BY_USER, &[]);
            assert_eq!(decision, Decision::AllowedByPolicy(3), "{name}");
        }
    }

    #[test]
    fn within_the_owners_account_one_of_both_suffices() {
        let writer = key("b", Role::ReadWrite, None);
        let reader = key("b", Role::ReadOnly, None);
        let decided = |key, policy| decided(Some(key), PUT, policy, &[]);
        assert_eq!(decided(&writer, Verdict::Silent), Decision::AllowedByKey);
        assert_eq!(
            decided(&writer, Verdict::Denied(0)),
            Decision::DeniedByPolicy(0)
        );
        assert_eq!(decided(&reader, Verdict::Silent), Decision::DeniedByKey);
        assert_eq!(decided(&reader, BY_ACCOUNT), Decision::DeniedByKey);
        assert_eq!(decided(&reader, BY_USER), Decision::AllowedByPolicy(3));
    }

    #[test]
    fn policies_of_users_and_of_the_bucket_are_taken_together() {
        let place = StatementPosition {
            is_limit: false,
            policy: 0,
            statement: 1,
        };
        let decided = |owner: &str, own, policy, granted: &[&'static str]| {
            decide(&AccessRequest {
                requester: Some(&key(owner, Role::ByPolicy, None)),
                permission: GET,
                bucket: &bucket("theirs", "b"),
                policy,
                own,
                access_list: &AccessList {
                    owner: "b",
                    granted: granted.to_vec(),
                },
            })
        };
        let (allowed, denied) = (
            IdentityDecision::Allowed(place),
            IdentityDecision::Denied(place),
        );
        let (silent, silence) = (IdentityDecision::Silent, Verdict::Silent);
        let (by_own, by_bucket) = (Decision::AllowedByOwn(place), Decision::AllowedByPolicy(3));
        // In the owner's account, either is enough. A grant to the whole account still needs the user's own policies.
        for (own, policy, expected) in [
            (allowed, silence, by_own),
            (silent, silence, Decision::NotAllowed),
            (silent, BY_ACCOUNT, Decision::NotAllowed),
            (silent, BY_USER, by_bucket),
            (silent, BY_EVERYONE, by_bucket),
            (denied, BY_USER, Decision::DeniedByOwn(place)),
            (allowed, Verdict::Denied(2), Decision::DeniedByPolicy(2)),
            (
                IdentityDecision::Outside(4),
                BY_USER,
                Decision::OutsideLimit(4),
            ),
        ] {
            assert_eq!(
                decided("b", own, policy, &[]),
                expected,
                "{own:?} {policy:?}"
            );
        }
        // For another account, both are needed.
        for (own, policy, expected) in [
            (allowed, silence, Decision::NotAllowed),
            (allowed, BY_ACCOUNT, by_bucket),
            (silent, BY_USER, Decision::NotAllowed),
            (denied, BY_USER, Decision::DeniedByOwn(place)),
            (
                IdentityDecision::Outside(4),
                BY_USER,
                Decision::OutsideLimit(4),
            ),
        ] {
            assert_eq!(
                decided("a", own, policy, &[]),
                expected,
                "{own:?} {policy:?}"
            );
        }
        let listed = |own| decided("a", own, silence, &["GetObject"]);
        assert_eq!(listed(allowed), Decision::AllowedByList);
        assert_eq!(listed(silent), Decision::NotAllowed);
    }

    #[test]
    fn an_owner_can_always_undo_its_policy() {
        let denied = Verdict::Denied(0);
        let owner = key("b", Role::Admin, None);
        let others = [
            key("b", Role::ReadWrite, None),
            key("b", Role::Admin, Some(&["theirs"])),
            key("a", Role::Admin, None),
        ];
        let decided = |key, permission| decided(Some(key), permission, denied, &[]);
        assert_eq!(decided(&owner, SET_POLICY), Decision::AllowedToOwner);
        assert_eq!(decided(&owner, GET), Decision::DeniedByPolicy(0));
        for other in &others {
            assert_eq!(decided(other, SET_POLICY), Decision::DeniedByPolicy(0));
        }
    }

    #[test]
    fn a_restricted_bucket_with_a_public_policy_is_its_owners_alone() {
        let text = r#"{"Statement": {"Effect": "Allow", "Principal": "*", "Action": "s3:*", "Resource": "*"}}"#;
        let mut bucket = bucket("theirs", "b");
        bucket.policy = Some(Arc::new(BucketPolicy {
            text: text.to_owned(),
            rules: Policy::parse(text, "theirs").unwrap(),
        }));
        let mut decided = |requester: Option<&AccessKey>, restrict| {
            bucket.settings.access_block = Some(
                PublicAccessBlock {
                    restrict,
                    ..PublicAccessBlock::default()
                }
                .into(),
            );
            decide(&AccessRequest {
                requester,
                permission: GET,
                bucket: &bucket,
                policy: Verdict::Allowed(0, Grant::Everyone),
                own: IdentityDecision::ByRole,
                access_list: &AccessList {
                    owner: "b",
                    granted: Vec::new(),
                },
            })
        };
        let (own, other) = (
            key("b", Role::ReadOnly, None),
            key("a", Role::ReadOnly, None),
        );
        for requester in [None, Some(&other)] {
            assert_eq!(decided(requester, false), Decision::AllowedByPolicy(0));
            assert_eq!(decided(requester, true), Decision::Blocked(0));
        }
        assert_eq!(decided(Some(&own), true), Decision::AllowedByKey);
    }
}
