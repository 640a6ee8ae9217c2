//! What an access key may do on its own: by its role and the buckets that it is valid for, or by its user's policies.
//!
//! A bucket belongs to the account that created it. A key without a list of buckets is valid for all of its account's, and for
//! whatever other accounts allow it in theirs. A key with a list is valid for those buckets only. They can belong to other
//! accounts, because only an operator can create a list: see [`AccessKey::list_grants`].

use ringfort_catalog::{AccessKey, Bucket, Principal, Role};
use ringfort_policy::{AccessLevel, Caller, Policy, Request, Verdict, Who};

/// How far a key's own rights go.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GrantScope {
    /// They suffice.
    Full,
    /// They suffice if the owner allows it too: the bucket or object belongs to another account.
    WithOwner,
    /// The key may not do this.
    None,
}

/// What the requester's policies say about a request. Policies and statements are counted from 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IdentityDecision {
    /// The key has no policies, or none that objects: its role and its buckets decide.
    ByRole,
    /// This statement allows it, and none denies it.
    Allowed(StatementPosition),
    /// This statement denies it.
    Denied(StatementPosition),
    /// No statement allows it.
    Silent,
    /// This limit, a policy that must also allow it, does not.
    Outside(usize),
}

/// The position of a statement in a principal's policies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StatementPosition {
    /// Whether it is in a limit, which must allow every request, rather than in a policy that grants rights.
    pub is_limit: bool,
    pub policy: usize,
    pub statement: usize,
}

/// The source of the requester's policies: those of a user and its groups, or of a session.
pub fn principal_of(key: &AccessKey) -> Option<&Principal> {
    key.principal.as_deref()
}

/// The key's identity as policies see it.
pub fn caller(key: &AccessKey) -> Caller<'_> {
    let session = key.session.as_ref();
    let (who, id) = match session.and_then(|session| session.role.as_ref()) {
        None => (
            Who::User(key.user_name()),
            key.terms.user.as_ref().map(|user| user.id.as_str()),
        ),
        Some(role) => (
            Who::Session {
                role: &role.name,
                name: &role.session,
            },
            Some(role.id.as_str()),
        ),
    };
    Caller {
        account: &key.owner,
        who,
        id,
    }
}

/// What one policy says about a request that this key has signed.
///
/// A person may or may not be in their unconfirmed groups, and a condition can test for those. So the stricter verdict counts.
pub(crate) fn verdict(rules: &Policy, key: &AccessKey, request: &Request<'_>) -> Verdict {
    let without = rules.judge(request);
    let person = principal_of(key).and_then(|it| it.person.as_deref());
    let Some(person) = person.filter(|it| !it.unconfirmed_groups.is_empty()) else {
        return without;
    };
    let mut context = request.context.clone();
    for group in &person.unconfirmed_groups {
        context.add("ldap:groups", group.as_str());
    }
    let context = &context;
    let with = rules.judge(&Request {
        context,
        ..*request
    });
    match (without, with) {
        (Verdict::Denied(_), _) | (_, Verdict::Allowed(..)) => without,
        _ => with,
    }
}

/// What the requester's policies say about a request.
pub fn ask(key: &AccessKey, request: &Request<'_>) -> IdentityDecision {
    let Some(principal) = principal_of(key) else {
        // A key that relies on policies but has none is allowed nothing.
        return match key.role {
            Role::ByPolicy => IdentityDecision::Silent,
            Role::Admin | Role::ReadWrite | Role::ReadOnly => IdentityDecision::ByRole,
        };
    };
    let (mut allowed, mut outside) = (None, None);
    let limits = principal.limits.iter().enumerate().map(|it| (true, it));
    let policies = principal.policies.iter().enumerate();
    for (is_limit, (policy, named)) in limits.chain(policies.map(|it| (false, it))) {
        let place = |statement| StatementPosition {
            is_limit,
            policy,
            statement,
        };
        match verdict(&named.rules, key, request) {
            Verdict::Denied(statement) => return IdentityDecision::Denied(place(statement)),
            Verdict::Allowed(statement, _) if !is_limit => {
                allowed.get_or_insert(place(statement));
            }
            Verdict::Silent if is_limit => {
                outside.get_or_insert(policy);
            }
            Verdict::Allowed(..) | Verdict::Silent => {}
        }
    }
    match (outside, key.role, allowed) {
        (Some(limit), ..) => IdentityDecision::Outside(limit),
        (None, Role::ByPolicy, Some(place)) => IdentityDecision::Allowed(place),
        (None, Role::ByPolicy, None) => IdentityDecision::Silent,
        (None, Role::Admin | Role::ReadWrite | Role::ReadOnly, _) => IdentityDecision::ByRole,
    }
}

/// Whether the key may do something that needs an administrator of its account, or else a policy.
pub fn may_administer(key: &AccessKey, request: &Request<'_>) -> bool {
    match ask(key, request) {
        IdentityDecision::Allowed(_) => true,
        IdentityDecision::ByRole => key.role == Role::Admin && key.buckets.is_none(),
        IdentityDecision::Denied(_) | IdentityDecision::Silent | IdentityDecision::Outside(_) => {
            false
        }
    }
}

/// What a key's own rights say about something in this bucket that `owner` owns.
pub(crate) fn consent(
    key: &AccessKey,
    level: AccessLevel,
    bucket: &Bucket,
    owner: &str,
) -> GrantScope {
    if !allows_level(key.role, level) || key.list_excludes(bucket.name.as_str()) {
        GrantScope::None
    } else if key.owner == owner || key.list_grants(bucket) {
        GrantScope::Full
    } else {
        GrantScope::WithOwner
    }
}

/// Whether the key's role lets it create a bucket with this name. The bucket will belong to the key's account.
pub fn may_create(key: &AccessKey, name: &str) -> bool {
    allows_level(key.role, AccessLevel::ManageBucket) && !key.list_excludes(name)
}

/// Whether ListBuckets shows the bucket to the key, if it may list buckets.
pub fn shows(key: &AccessKey, bucket: &Bucket) -> bool {
    if key.role == Role::ByPolicy {
        return key.owner == bucket.owner;
    }
    consent(key, AccessLevel::Read, bucket, &bucket.owner) == GrantScope::Full
}

const fn allows_level(role: Role, level: AccessLevel) -> bool {
    match level {
        _ if matches!(role, Role::ByPolicy) => false,
        AccessLevel::Read => true,
        AccessLevel::Write | AccessLevel::ManageBucket => {
            matches!(role, Role::Admin | Role::ReadWrite)
        }
        AccessLevel::Administer => matches!(role, Role::Admin),
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;
    use ringfort_catalog::testing::{bucket, key, with_policies};
    use ringfort_policy::Context;

    const READ: &str =
        r#"{"Effect": "Allow", "Action": "s3:Get*", "Resource": "arn:aws:s3:::b/*"}"#;
    const ALL: &str = r#"{"Effect": "Allow", "Action": "*", "Resource": "*"}"#;
    const NO_SECRETS: &str =
        r#"{"Effect": "Deny", "Action": "*", "Resource": "arn:aws:s3:::*/secret"}"#;

    #[test]
    fn policies_add_up_a_denial_counts_first_and_limits_must_all_allow() {
        let own = |key: &AccessKey, action: &str, resource: &str| {
            let (action, context) = (format!("s3:{action}"), Context::default());
            ask(
                key,
                &Request {
                    caller: None,
                    action: &action,
                    resource: &format!("arn:aws:s3:::{resource}"),
                    context: &context,
                },
            )
        };
        let place = |is_limit, policy| StatementPosition {
            is_limit,
            policy,
            statement: 0,
        };
        let user = with_policies("a", &[READ, ALL, NO_SECRETS], &[]);
        assert_eq!(
            own(&user, "GetObject", "b/k"),
            IdentityDecision::Allowed(place(false, 0))
        );
        assert_eq!(
            own(&user, "PutObject", "b/k"),
            IdentityDecision::Allowed(place(false, 1))
        );
        assert_eq!(
            own(&user, "GetObject", "b/secret"),
            IdentityDecision::Denied(place(false, 2))
        );
        let reader = with_policies("a", &[READ], &[ALL, NO_SECRETS]);
        assert_eq!(
            own(&reader, "GetObject", "b/secret"),
            IdentityDecision::Denied(place(true, 1))
        );
        // A policy that only denies allows nothing.
        assert_eq!(
            own(&reader, "GetObject", "b/k"),
            IdentityDecision::Outside(1)
        );
        let narrowed = with_policies("a", &[ALL], &[READ]);
        assert_eq!(
            own(&narrowed, "GetObject", "b/k"),
            IdentityDecision::Allowed(place(false, 0))
        );
        assert_eq!(
            own(&narrowed, "PutObject", "b/k"),
            IdentityDecision::Outside(0)
        );
        // A limit grants nothing by itself.
        let nobody = with_policies("a", &[], &[ALL]);
        assert_eq!(own(&nobody, "GetObject", "b/k"), IdentityDecision::Silent);
        let service = AccessKey {
            role: Role::ReadWrite,
            ..with_policies("a", &[], &[READ])
        };
        assert_eq!(own(&service, "GetObject", "b/k"), IdentityDecision::ByRole);
        assert_eq!(
            own(&service, "PutObject", "b/k"),
            IdentityDecision::Outside(0)
        );
        assert_eq!(
            own(&key("a", Role::Admin, None), "X", "b"),
            IdentityDecision::ByRole
        );
        assert_eq!(
            own(&key("a", Role::ByPolicy, None), "X", "b"),
            IdentityDecision::Silent
        );
    }

    #[test]
    fn a_key_is_good_for_its_accounts_buckets_and_asks_the_owners_of_others() {
        for role in [Role::Admin, Role::ReadWrite] {
            let key = key("a", role, None);
            for level in [
                AccessLevel::Read,
                AccessLevel::Write,
                AccessLevel::ManageBucket,
            ] {
                assert_eq!(
                    consent(&key, level, &bucket("mine", "a"), "a"),
                    GrantScope::Full
                );
                assert_eq!(
                    consent(&key, level, &bucket("theirs", "b"), "b"),
                    GrantScope::WithOwner
                );
            }
            assert!(shows(&key, &bucket("mine", "a")) && !shows(&key, &bucket("theirs", "b")));
        }
    }

    #[test]
    fn a_list_names_exactly_the_buckets_a_key_is_good_for() {
        let key = key("a", Role::ReadWrite, Some(&["theirs"]));
        assert_eq!(
            consent(&key, AccessLevel::Write, &bucket("theirs", "b"), "b"),
            GrantScope::Full
        );
        assert_eq!(
            consent(&key, AccessLevel::Read, &bucket("mine", "a"), "a"),
            GrantScope::None
        );
        assert!(may_create(&key, "theirs") && !may_create(&key, "other"));
        assert!(shows(&key, &bucket("theirs", "b")) && !shows(&key, &bucket("mine", "a")));
    }

    #[test]
    fn a_role_has_its_limits() {
        let all = [
            AccessLevel::Read,
            AccessLevel::Write,
            AccessLevel::ManageBucket,
            AccessLevel::Administer,
        ];
        for (role, allowed) in [
            (Role::ByPolicy, 0),
            (Role::ReadOnly, 1),
            (Role::ReadWrite, 3),
            (Role::Admin, 4),
        ] {
            let key = key("a", role, None);
            let may = all
                .map(|level| consent(&key, level, &bucket("mine", "a"), "a") == GrantScope::Full);
            assert_eq!(may.iter().filter(|may| **may).count(), allowed, "{role:?}");
            assert!(may[..allowed].iter().all(|may| *may), "{role:?}");
            assert_eq!(may_create(&key, "new"), allowed > 1);
        }
    }
}
