#![allow(clippy::unwrap_used, reason = "test code")]

use super::super::{FilterPlace, NoncurrentExpiration};
use super::*;
use crate::time::parse_iso8601;

const DAY: LifecycleDay = LifecycleDay { ms: 86_400_000 };

fn at(text: &str) -> u64 {
    parse_iso8601(text).unwrap()
}

fn rule(id: &str) -> Rule {
    Rule {
        id: id.to_owned(),
        is_enabled: true,
        filter: Filter::default(),
        expiration: None,
        older: None,
        abort_days: None,
        transitions: Vec::new(),
    }
}

fn expiring(id: &str, prefix: &str, expiration: Expiration) -> Rule {
    Rule {
        filter: Filter {
            prefix: Some(prefix.to_owned()),
            ..Filter::default()
        },
        expiration: Some(expiration),
        ..rule(id)
    }
}

fn of(rules: Vec<Rule>) -> Lifecycle {
    Lifecycle {
        rules,
        ..Lifecycle::default()
    }
}

fn object(key: &str) -> RuleSubject<'_> {
    RuleSubject {
        key,
        size: 10,
        tags: None,
    }
}

fn told(fate: Option<ScheduledExpiry<'_>>) -> Option<(&str, u64)> {
    fate.map(|fate| (fate.rule.id.as_str(), fate.at_ms))
}

/// Checks the example from S3's user guide, and the times just before and at midnight.
#[test]
fn days_end_at_the_next_midnight() {
    for (made, days, expires) in [
        ("2014-01-15T10:30:00Z", 3, "2014-01-19T00:00:00Z"),
        ("2014-01-15T23:59:59Z", 1, "2014-01-17T00:00:00Z"),
        ("2014-01-16T00:00:00Z", 1, "2014-01-18T00:00:00Z"),
        ("2024-02-28T12:00:00Z", 1, "2024-03-01T00:00:00Z"),
    ] {
        assert_eq!(DAY.midnight_after(at(made), days), at(expires), "{made}");
    }
    assert_eq!(
        LifecycleDay::lasting(Duration::ZERO).midnight_after(7, 1),
        9
    );
    assert_eq!(DAY.midnight_after(u64::MAX, u32::MAX), u64::MAX);
}

#[test]
fn the_earliest_of_the_rules_for_a_key_counts() {
    let made = at("2026-01-01T01:00:00Z");
    let rules = of(vec![
        expiring("all", "", Expiration::Days(30)),
        expiring("tmp", "tmp/", Expiration::Days(1)),
        expiring("tmp too", "tmp/", Expiration::Days(1)),
        expiring("date", "old/", Expiration::From(at("2025-01-01T00:00:00Z"))),
        Rule {
            is_enabled: false,
            ..expiring("disabled", "", Expiration::Days(1))
        },
        expiring("markers", "", Expiration::LoneMarker(true)),
    ]);
    let expires = |key| told(rules.object_expires(DAY, object(key), made));
    assert_eq!(expires("a"), Some(("all", at("2026-02-01T00:00:00Z"))));
    assert_eq!(expires("tmp/a"), Some(("tmp", at("2026-01-03T00:00:00Z"))));
    assert_eq!(expires("old/a"), Some(("date", at("2025-01-01T00:00:00Z"))));
    assert_eq!(
        told(of(vec![rule("none")]).object_expires(DAY, object("a"), made)),
        None
    );
}

#[test]
fn a_filter_covers_what_meets_all_of_its_conditions() {
    let tag = |key: &str| (key.to_owned(), "1".to_owned());
    let filter = Filter {
        place: FilterPlace::And,
        prefix: Some("p/".to_owned()),
        tags: vec![tag("a"), tag("b")],
        size_above: Some(5),
        size_below: Some(8),
    };
    let tags = vec![tag("a"), tag("b"), tag("c")];
    let covers = |key, size, tags| filter.covers(RuleSubject { key, size, tags });
    assert!(covers("p/", 6, Some(&tags)) && covers("p/", 7, None));
    assert!(!covers("q/", 6, Some(&tags)));
    assert!(!covers("p/", 5, Some(&tags)) && !covers("p/", 8, Some(&tags)));
    assert!(!covers("p/", 6, Some(&vec![tag("a")])));
    assert!(!filter.covers(RuleSubject::marker("p/")));
    let small = Filter {
        size_below: Some(1),
        ..Filter::default()
    };
    assert!(small.covers(RuleSubject::marker("k")) && !small.covers(object("k")));
}

#[test]
fn a_delete_marker_goes_when_it_is_all_there_is() {
    let made = at("2026-01-01T01:00:00Z");
    let expires = |expiration| {
        let rules = of(vec![expiring("r", "", expiration)]);
        told(rules.lone_marker_expires(DAY, "k", made)).map(|(_, at_ms)| at_ms)
    };
    assert_eq!(expires(Expiration::LoneMarker(true)), Some(made));
    assert_eq!(expires(Expiration::LoneMarker(false)), None);
    assert_eq!(
        expires(Expiration::Days(1)),
        Some(at("2026-01-03T00:00:00Z"))
    );
}

#[test]
fn an_older_version_goes_by_its_age_as_such_and_by_how_many_are_newer() {
    let rules = of(vec![Rule {
        older: Some(NoncurrentExpiration {
            days: 2,
            newer: Some(1),
        }),
        ..rule("r")
    }]);
    let newest = NoncurrentPosition::newest(at("2026-01-05T01:00:00Z"));
    let expires = |behind| told(rules.older_expires(DAY, object("k"), behind));
    assert_eq!(expires(newest), None);
    let second = newest.next(at("2026-01-03T01:00:00Z"), true);
    assert_eq!(expires(second), Some(("r", at("2026-01-06T00:00:00Z"))));
    // If the newest noncurrent version is being removed, the next one becomes the one noncurrent version that the rule keeps.
    assert_eq!(expires(newest.next(0, false)), None);
}

#[test]
fn uploads_are_aborted_by_the_rules_for_their_key() {
    let rules = of(vec![Rule {
        abort_days: Some(1),
        filter: expiring("r", "up/", Expiration::Days(1)).filter,
        ..rule("r")
    }]);
    let expires = |key| told(rules.upload_expires(DAY, key, 0));
    assert_eq!(expires("up/k"), Some(("r", 2 * 86_400_000)));
    assert_eq!(expires("k"), None);
}

#[test]
fn only_keys_that_some_rule_is_for_are_looked_at() {
    let rules = of(vec![
        expiring("1", "logs/", Expiration::Days(1)),
        expiring("2", "logs/a", Expiration::Days(1)),
        expiring("3", "a", Expiration::Days(1)),
        expiring("4", "logs", Expiration::Days(1)),
        Rule {
            is_enabled: false,
            ..expiring("5", "", Expiration::Days(1))
        },
    ]);
    assert_eq!(rules.prefixes(|_| true), ["a", "logs"]);
    assert_eq!(rules.prefixes(|rule| rule.id == "2"), ["logs/a"]);
    assert!(of(vec![rule("all")]).prefixes(|_| true) == [""]);
}

proptest::proptest! {
    /// An object expires after the rule's days have passed, and at most one day later.
    #[test]
    fn nothing_goes_before_its_days_have_passed(made in 0_u64..1 << 42, days in 1_u32..10_000) {
        let rules = of(vec![expiring("r", "", Expiration::Days(days))]);
        let at_ms = rules.object_expires(DAY, object("k"), made).unwrap().at_ms;
        let passed = at_ms - made;
        let whole = u64::from(days) * DAY.ms;
        proptest::prop_assert!(passed > whole && passed <= whole + DAY.ms);
        proptest::prop_assert_eq!(at_ms % DAY.ms, 0);
    }

    /// If all noncurrent versions are old enough to expire, exactly `NewerNoncurrentVersions` of them are kept.
    #[test]
    fn as_many_older_versions_stay_as_the_rule_says(count in 0_u32..20, kept in 1_u32..10) {
        let older = Some(NoncurrentExpiration { days: 1, newer: Some(kept) });
        let rules = of(vec![Rule { older, ..rule("r") }]);
        let mut behind = NoncurrentPosition::newest(0);
        let mut stay = 0;
        for _ in 0..count {
            let stays = rules.older_expires(DAY, object("k"), behind).is_none();
            stay += u32::from(stays);
            behind = behind.next(0, stays);
        }
        proptest::prop_assert_eq!(stay, count.min(kept));
    }

    /// An expiry time that is computed without knowing the object's tags must be a lower bound. With the real tags, the object
    /// expires at the same time or later.
    #[test]
    fn unknown_tags_hide_nothing(has in proptest::bool::ANY, days in 1_u32..5) {
        let tag = ("a".to_owned(), "1".to_owned());
        let mut tagged = expiring("r", "", Expiration::Days(days));
        tagged.filter.tags = vec![tag.clone()];
        let rules = of(vec![tagged, expiring("s", "", Expiration::Days(3))]);
        let tags = if has { vec![tag] } else { Vec::new() };
        let known = RuleSubject { tags: Some(&tags), ..object("k") };
        let at_ms = |subject| rules.object_expires(DAY, subject, 0).unwrap().at_ms;
        proptest::prop_assert!(at_ms(object("k")) <= at_ms(known));
        proptest::prop_assert!(rules.asks_for_tags("k"));
    }
}
