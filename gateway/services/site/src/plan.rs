//! Decides what a follower does about each item. Pure.
//!
//! It compares three states: the leader's, the follower's, and the one that they last agreed on. Nobody can tell a revocation from a
//! grant by looking at a policy, so a change at the follower stays until the leader changes the same item. A key, a
//! user or a role that was disabled or deleted there stays so even then.

use crate::inventory::{BUCKET, Entry, SETTINGS, State};
use ringfort_admin_api::site::{REPLACED, SiteDifferenceKind};

/// The details of a revocation at the follower. The leader reads them, so they never change.
pub(crate) const DELETED: &str = "deleted";
pub(crate) const DISABLED: &str = "disabled";
/// The detail of a refusal that only the leader can end.
pub(crate) const LOCK_STAYS: &str = "only the follower has object lock, which nobody can turn off";

/// Stands for the replaced rights that a report has no room to name.
pub(crate) const MORE_RIGHTS: &str = "more-rights";

/// The [`stage`] that removes what others may have needed.
pub(crate) const LAST_REMOVALS: u8 = 6;

/// All that is known of one item.
#[derive(Clone, Copy, Default)]
pub(crate) struct Facts {
    pub(crate) leader: Option<Entry>,
    pub(crate) follower: Option<Entry>,
    /// The digest that the follower last received.
    pub(crate) agreed: Option<u64>,
    /// Whether an unfinished offer may have written it, which is no change of the follower's own.
    pub(crate) is_pending: bool,
    /// Whether an operator has asked to undo the follower's changes.
    pub(crate) overwrites: bool,
    /// Whether the follower's operator has given up what only that site has.
    pub(crate) removes_own: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// Both have it, with this digest.
    Same(u64),
    /// It is nothing that follows.
    Ignore,
    Copy,
    Remove,
    Differs(SiteDifferenceKind),
}

pub(crate) fn judge(name: &str, facts: Facts) -> Verdict {
    match facts.leader {
        Some(leader) => judge_offered(name, leader, facts),
        None if name.starts_with(SETTINGS) => Verdict::Ignore,
        None => match facts.follower.map(|it| it.state) {
            None | Some(State::Local) => Verdict::Ignore,
            // Its removal may have stopped halfway.
            Some(State::Closed) if facts.is_pending => Verdict::Remove,
            Some(State::Closed) => Verdict::Differs(SiteDifferenceKind::Closed),
            Some(_) if facts.agreed.is_some() || facts.is_pending || facts.removes_own => {
                Verdict::Remove
            }
            Some(_) => Verdict::Differs(SiteDifferenceKind::Own),
        },
    }
}

fn judge_offered(name: &str, leader: Entry, facts: Facts) -> Verdict {
    let (follower, agreed) = (facts.follower, facts.agreed);
    let state = follower.map(|it| it.state);
    let is_other_bucket = follower.and_then(|it| it.origin) != leader.origin;
    let needs_role = name.starts_with(BUCKET) && (state == Some(State::Loose) || agreed.is_none());
    let is_revoked = matches!(kind_of(name), "key" | "user" | "role")
        && (agreed.is_some() && follower.is_none() || is_disabled_here(facts));
    if leader.state == State::Unreadable {
        Verdict::Differs(SiteDifferenceKind::Refused)
    } else if state == Some(State::Local) {
        Verdict::Differs(SiteDifferenceKind::Conflict)
    } else if facts.is_pending || is_other_bucket || needs_role || state == Some(State::Unreadable)
    {
        Verdict::Copy
    } else if follower.is_some_and(|it| it.digest == leader.digest) {
        Verdict::Same(leader.digest)
    } else if !facts.overwrites && (agreed == Some(leader.digest) || is_revoked) {
        Verdict::Differs(SiteDifferenceKind::Changed)
    } else {
        Verdict::Copy
    }
}

/// Whether the follower has disabled a key or a user, which the leader has not, or no longer has under this name.
pub(crate) fn is_disabled_here(facts: Facts) -> bool {
    let is_off = |it: &Entry| it.state == State::Inactive;
    let own = facts.follower.filter(is_off).zip(facts.agreed);
    own.is_some_and(|(own, agreed)| own.digest != agreed) && facts.leader.filter(is_off).is_none()
}

/// Whether copying the leader's item undoes a change of the follower's, without an operator having asked for that.
pub(crate) fn replaces_change(facts: Facts) -> bool {
    let own = facts.follower.map(|it| it.digest);
    // A new bucket has settings before it gets the leader's.
    let is_changed = own != facts.agreed
        && (facts.agreed.is_some() || facts.follower.is_some_and(|it| it.origin.is_none()));
    is_changed && facts.leader.is_some_and(|it| Some(it.digest) != own) && !facts.overwrites
}

/// Whether a change that [`replaces_change`] finds may be a revocation that is lost.
///
/// Until it has led, a follower accepts only those revocations of keys and identities that no offer undoes.
pub(crate) fn may_lose_revocation(name: &str, facts: Facts, term: u64) -> bool {
    let is_readable = facts.follower.map_or(!name.starts_with(BUCKET), |it| {
        it.state != State::Unreadable
    });
    holds_rights(name) && is_readable && !facts.is_pending && (term > 1 || name.starts_with(BUCKET))
}

/// How the follower has changed an item.
pub(crate) fn change_of(facts: Facts) -> &'static str {
    let is_off = |entry: Option<Entry>| entry.is_some_and(|it| it.state == State::Inactive);
    match facts.follower {
        None => DELETED,
        own if is_off(own) && !is_off(facts.leader) => DISABLED,
        Some(_) => "edited",
    }
}

/// Whether a change to an item can be a revocation. The same goes for the note that such a change was replaced.
pub(crate) fn holds_rights(name: &str) -> bool {
    let name = name.strip_prefix(REPLACED).unwrap_or(name);
    ["key/", "identity/", BUCKET, MORE_RIGHTS]
        .iter()
        .any(|it| name.starts_with(it))
}

pub(crate) fn kind_of(name: &str) -> &str {
    let at = if name.starts_with("identity/") { 2 } else { 0 };
    name.split('/').nth(at).unwrap_or_default()
}

/// When a change is made: each stage ends before the next begins. So a key never works before its user has its denials, and a group
/// or a policy goes only after those who had it. The directory's check comes after the suspensions that it has made.
pub(crate) fn stage(name: &str, verdict: Verdict) -> u8 {
    match (verdict == Verdict::Remove, kind_of(name)) {
        (true, "key" | "user" | "role" | "bucket") => 0,
        (false, "policy") => 1,
        (false, "group") => 2,
        (false, "user" | "role" | "account") => 3,
        (false, "bucket") => 4,
        (false, "key") => 5,
        (true, _) => LAST_REMOVALS,
        (false, _) => 7,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use SiteDifferenceKind::{Changed, Closed, Conflict, Own};
    use Verdict::{Copy, Differs, Ignore, Remove, Same};
    use ringfort_types::id::BucketId;

    const USER: &str = "identity/root/user/a";

    /// Digests, with 0 for an item that is absent.
    fn facts(name: &str, [leader, follower, agreed]: [u64; 3], state: State) -> Facts {
        let entry = |digest, state| {
            let origin = name.starts_with(BUCKET).then_some(BucketId([1; 16]));
            (digest > 0).then_some(Entry {
                digest,
                origin,
                state,
            })
        };
        Facts {
            leader: entry(leader, State::Plain),
            follower: entry(follower, state),
            agreed: (agreed > 0).then_some(agreed),
            ..Facts::default()
        }
    }

    #[test]
    fn the_leaders_changes_arrive_and_the_followers_stay() {
        for (name, digests, state, expected) in [
            (USER, [1, 1, 0], State::Plain, Same(1)),
            (USER, [1, 0, 0], State::Plain, Copy),
            (USER, [1, 2, 0], State::Plain, Copy),
            (USER, [2, 1, 1], State::Plain, Copy),
            (USER, [3, 2, 1], State::Plain, Copy),
            (USER, [0, 2, 1], State::Plain, Remove),
            (USER, [1, 2, 1], State::Plain, Differs(Changed)),
            (USER, [1, 0, 1], State::Plain, Differs(Changed)),
            (USER, [0, 1, 0], State::Plain, Differs(Own)),
            (USER, [2, 0, 1], State::Plain, Differs(Changed)),
            (USER, [3, 2, 1], State::Inactive, Differs(Changed)),
            (USER, [2, 1, 1], State::Inactive, Copy),
            (
                "identity/a/role/b",
                [2, 0, 1],
                State::Plain,
                Differs(Changed),
            ),
            ("key/a", [2, 0, 1], State::Plain, Differs(Changed)),
            ("key/a", [3, 2, 1], State::Inactive, Differs(Changed)),
            ("key/a", [2, 1, 1], State::Inactive, Copy),
            ("key/a", [1, 2, 0], State::Local, Differs(Conflict)),
            ("key/a", [0, 2, 0], State::Local, Ignore),
            ("bucket/a", [1, 0, 1], State::Plain, Copy),
            ("bucket/a", [1, 1, 1], State::Loose, Copy),
            ("bucket/a", [1, 2, 1], State::Plain, Differs(Changed)),
            ("bucket/a", [0, 2, 0], State::Closed, Differs(Closed)),
        ] {
            let verdict = judge(name, facts(name, digests, state));
            assert_eq!(verdict, expected, "{name} {digests:?} {state:?}");
        }
    }

    /// A grant was written, but not yet recorded, and the leader has taken it back since.
    #[test]
    fn what_an_unfinished_offer_wrote_is_no_change_of_the_followers() {
        for (digests, expected) in [([1, 2, 1], Copy), ([0, 2, 0], Remove)] {
            let facts = Facts {
                is_pending: true,
                ..facts(USER, digests, State::Plain)
            };
            assert_eq!(judge(USER, facts), expected);
        }
    }

    #[test]
    fn only_a_change_that_an_operator_can_have_made_may_be_a_lost_revocation() {
        for (name, digests, state, term, expected) in [
            (USER, [3, 2, 1], State::Plain, 2, true),
            (USER, [3, 2, 1], State::Inactive, 1, false),
            (USER, [3, 2, 1], State::Unreadable, 2, false),
            ("bucket/a", [3, 2, 1], State::Plain, 1, true),
            ("bucket/a", [1, 0, 1], State::Plain, 2, false),
            ("settings/a", [3, 2, 1], State::Plain, 2, false),
        ] {
            let found = may_lose_revocation(name, facts(name, digests, state), term);
            assert_eq!(found, expected, "{name} {digests:?} {state:?}");
        }
    }

    #[test]
    fn keys_go_first_and_come_last() {
        let order = [
            stage("key/a", Remove),
            stage("identity/key/policy/a", Copy),
            stage("identity/root/group/a", Copy),
            stage(USER, Copy),
            stage("bucket/a", Copy),
            stage("key/a", Copy),
            stage("identity/root/policy/a", Remove),
            stage("settings/a", Copy),
        ];
        assert!(order.is_sorted_by(|a, b| a < b), "{order:?}");
        assert!(stage(USER, Copy) < stage("directory/root", Copy));
    }
}
