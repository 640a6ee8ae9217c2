//! Says which differences in identities and settings stop a switch, and what ends each of them. Pure.

use crate::inventory::{BUCKET, bucket_of};
use crate::plan::{DELETED, DISABLED, LOCK_STAYS, holds_rights, kind_of};
use crate::protocol::Outcome;
use ringfort_admin_api::figures::quoted;
use ringfort_admin_api::site::SiteDifferenceKind::{Changed, Closed, Conflict, Own, Refused};
use ringfort_admin_api::site::{REPLACED, SiteDifference};
use ringfort_admin_api::step::Step;
use ringfort_admin_api::step::StepSite::{Follower, Leader};

const REVOCATIONS_SHOWN: usize = 20;
const OVERWRITE: &str = "That undoes the follower's changes to settings, and to the items that it names. First repeat here any that should stay, such as a stricter policy.";

/// The differences in a follower's last answer, in the order in which their remedies work.
pub(crate) fn all_differences(outcome: Outcome) -> Vec<SiteDifference> {
    let report = outcome.report.unwrap_or_default();
    let mut all = report.differences;
    all.retain(|it| it.kind.is_problem() || !it.name.starts_with(REPLACED));
    let omitted = Vec::from_iter(outcome.refused.into_iter().filter(|it| !all.contains(it)));
    all.extend(omitted);
    // Deleting a user deletes its keys, and only a policy that nobody has can be deleted.
    all.sort_by_key(|it| {
        (
            it.kind,
            kind_of(&it.name) != "key",
            kind_of(&it.name) == "policy",
        )
    });
    all
}

/// Whether a difference only warns, because an operator has chosen to keep it.
///
/// The first switch copies all that the follower has kept. So an identity that only it has in a later term was never sent. A bucket
/// may be the last copy of its objects, and only a switch brings it to the other site.
pub(crate) fn is_kept(difference: &SiteDifference, term: u64) -> bool {
    let SiteDifference { kind, name, .. } = difference;
    match kind {
        Conflict | Changed | Refused => false,
        Own => term == 1 || name.starts_with(BUCKET),
        Closed => true,
    }
}

/// What a difference means, and its remedy. `all` includes the differences that the operator has waived.
pub(crate) fn explain(difference: &SiteDifference, all: &[SiteDifference]) -> (String, Vec<Step>) {
    let SiteDifference { kind, name, detail } = difference;
    let (what, steps) = match kind {
        Conflict => ("is another one at the follower", make_room(name)),
        Refused => {
            let site = name.strip_prefix("leader/").map_or(Follower, |_| Leader);
            let text = "Define the missing KMS key, target or tier, or mend what `ringfort doctor` reports.";
            let step = match bucket_of(name).filter(|_| detail == LOCK_STAYS) {
                Some(bucket) => Leader.manual(format!("Enable object lock for {bucket}.")),
                None => site.manual(text),
            };
            let why = format!("{name} differs: {}", detail.trim_end_matches('.'));
            return (why, vec![step]);
        }
        Changed => {
            // The step that overwrites names every changed right, so it has to wait until the leader has every revocation.
            let mut steps = Vec::from_iter(
                all.iter()
                    .filter_map(repeat_revocation)
                    .take(REVOCATIONS_SHOWN),
            );
            if steps.is_empty() {
                let rights = all
                    .iter()
                    .filter(|it| it.kind == Changed && holds_rights(&it.name));
                let flags = rights.map(|it| format!(" --revive={}", quoted(&it.name)));
                let flags = String::from_iter(flags.take(REVOCATIONS_SHOWN));
                let text = format!("Run `ringfort site sync --overwrite{flags}`. {OVERWRITE}");
                steps.push(Leader.run(text).giving_up_data());
            } else if let Some(last) = steps.last_mut() {
                last.text += " The next try then prints the step for any other changes.";
            }
            match name.starts_with(REPLACED) {
                true => (
                    "may be a revocation at the follower that this site has replaced",
                    steps,
                ),
                false => ("was changed at the follower", steps),
            }
        }
        Own | Closed => {
            let manual = || Follower.manual(format!("Remove {name}."));
            let delete = |text: String| Follower.run(text).giving_up_data();
            let step = command("delete", name).map_or_else(manual, delete);
            ("exists only at the follower", vec![step])
        }
    };
    (format!("{name} {what}"), steps)
}

/// The steps that free the name of an item at the follower. A bucket moves aside, because locks may prevent its deletion.
fn make_room(item: &str) -> Vec<Step> {
    let delete = Follower.manual(format!("Save what you need from {item}, and delete it."));
    let Some(bucket) = item.strip_prefix(BUCKET) else {
        return vec![delete];
    };
    let text = format!(
        "Run `ringfort site sync --move-aside {bucket}`. That closes the bucket to its clients, and keeps all that it holds under a new name."
    );
    let moved = Follower.run(text).giving_up_data();
    vec![moved, delete.only_if("that is refused")]
}

/// The step that repeats the revocation of a key, a user or a role at the leader. No command can repeat a rotation exactly.
fn repeat_revocation(difference: &SiteDifference) -> Option<Step> {
    let SiteDifference { kind, name, detail } = difference;
    match (kind, kind_of(name), detail.as_str()) {
        (Changed, "key" | "user" | "role", DELETED) => Some(Leader.run(command("delete", name)?)),
        (Changed, "key" | "user", DISABLED) => Some(Leader.run(command("disable", name)?)),
        (Changed, "key", _) => Some(Leader.manual(format!(
            "If {name} got a new secret at the follower, rotate it here too. Otherwise run `ringfort site sync --overwrite --revive={}`.",
            quoted(name)
        ))),
        _ => None,
    }
}

fn command(verb: &str, item: &str) -> Option<String> {
    let (account, name) = match Vec::from_iter(item.splitn(4, '/'))[..] {
        ["key", id] => (String::new(), id),
        ["identity", account, _, name] => (format!("--account={} ", quoted(account)), name),
        _ => return None,
    };
    let dashes = if name.starts_with('-') { "-- " } else { "" };
    let (kind, name) = (kind_of(item), quoted(name));
    Some(format!(
        "Run `ringfort {kind} {verb} {account}{dashes}{name}`."
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::work::difference;

    #[test]
    fn no_step_undoes_a_revocation() {
        let policy = difference(Changed, "bucket/data", String::new());
        for (name, detail, expected) in [
            ("key/AK", DELETED, Some("ringfort key delete AK")),
            (
                "identity/a/user/b",
                DISABLED,
                Some("ringfort user disable --account=a b"),
            ),
            (
                "identity/a/role/b",
                DELETED,
                Some("ringfort role delete --account=a b"),
            ),
            (
                "identity/a/user/b",
                "edited",
                Some(
                    "ringfort site sync --overwrite --revive=bucket/data --revive=identity/a/user/b",
                ),
            ),
        ] {
            let all = [policy.clone(), difference(Changed, name, detail.to_owned())];
            let (_, steps) = explain(&policy, &all);
            let found = Vec::from_iter(steps.iter().map(|it| (it.site, it.command.as_deref())));
            assert_eq!(found, [(Some(Leader), expected)]);
        }
    }

    #[test]
    fn only_a_changed_key_needs_a_manual_rotation() {
        for (name, expected) in [("key/AK", true), ("identity/a/user/b", false)] {
            let all = [difference(Changed, name, "edited".to_owned())];
            let (_, steps) = explain(&all[0], &all);
            assert_eq!(steps[0].text.contains("rotate"), expected, "{name}");
            assert_eq!(steps[0].command.is_none(), expected, "{name}");
        }
    }

    #[test]
    fn only_what_an_operator_has_kept_passes() {
        for (kind, name, term, expected) in [
            (Changed, "bucket/data", 1, false),
            (Own, "key/AK", 1, true),
            (Own, "key/AK", 2, false),
            (Own, "bucket/data", 2, true),
        ] {
            assert_eq!(
                is_kept(&difference(kind, name, String::new()), term),
                expected,
                "{name}"
            );
        }
    }
}
