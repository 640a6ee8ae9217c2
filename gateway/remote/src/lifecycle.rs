//! Judges what another store's lifecycle rules do to a tier's objects. Pure.
//!
//! Those objects are current, have no tags and no custom time, and their names end with a number or with `.list`. A rule counts as
//! harmless only if it is understood.

use ringfort_s3::xml::tree::Element;

/// Classes whose objects can be read without a restore.
#[rustfmt::skip]
const READABLE_CLASSES: &[&str] = &[
    "STANDARD", "STANDARD_IA", "ONEZONE_IA", "INTELLIGENT_TIERING", "GLACIER_IR", "REDUCED_REDUNDANCY",
];
/// The elements of S3's and MinIO's rules that do nothing to a current object.
#[rustfmt::skip]
const HARMLESS_ELEMENTS: &[&str] = &[
    "ID", "Status", "Filter", "Prefix", "AbortIncompleteMultipartUpload", "NoncurrentVersionExpiration",
    "NoncurrentVersionTransition", "DelMarkerExpiration",
];
const FILTER_ELEMENTS: &[&str] = &[
    "Prefix",
    "Tag",
    "ObjectSizeGreaterThan",
    "ObjectSizeLessThan",
];

/// What a bucket's lifecycle rules do to the objects below a prefix. The worst comes last.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Retention {
    /// The store has shown its rules, and they leave the objects readable.
    Kept,
    /// The store hides its rules, or one is not understood. The text says which.
    Unknown(String),
    /// A rule expires or archives them.
    TakenAway,
}

impl Retention {
    pub(crate) fn of(document: &[u8], prefix: &str) -> Self {
        let root = Element::parse(document);
        let Some(root) = root.filter(|it| it.name.ends_with("LifecycleConfiguration")) else {
            return Self::Unknown("the answer is no lifecycle configuration".to_owned());
        };
        worst(&root, |element| match element.name.as_str() {
            "Rule" if element.child("Action").is_some() => google_rule(element, prefix),
            "Rule" => s3_rule(element, prefix),
            "ExpiryUpdatedAt" | "TransitionDefaultMinimumObjectSize" => Self::Kept,
            other => unknown(other),
        })
    }
}

fn s3_rule(rule: &Element, prefix: &str) -> Retention {
    if rule.text_at(&["Status"]) == "Disabled" || s3_filter_excludes(rule, prefix) {
        return Retention::Kept;
    }
    worst(rule, |action| match action.name.as_str() {
        "Expiration" => worst(action, |when| match when.name.as_str() {
            "Days" | "Date" if !when.text.is_empty() => Retention::TakenAway,
            "Days" | "Date" | "ExpiredObjectDeleteMarker" => Retention::Kept,
            other => unknown(other),
        }),
        "Transition" => match action.text_at(&["StorageClass"]) {
            "GLACIER" | "DEEP_ARCHIVE" => Retention::TakenAway,
            class if READABLE_CLASSES.contains(&class) => Retention::Kept,
            class => unknown(class),
        },
        name if HARMLESS_ELEMENTS.contains(&name) => Retention::Kept,
        other => unknown(other),
    })
}

fn s3_filter_excludes(rule: &Element, prefix: &str) -> bool {
    let filters = rule.all("Filter").flat_map(|it| &it.children);
    let terms = filters.flat_map(|it| match it.name.as_str() {
        "And" => it.children.as_slice(),
        _ => std::slice::from_ref(it),
    });
    let terms: Vec<&Element> = terms.chain(rule.all("Prefix")).collect();
    let prefixes = terms
        .iter()
        .filter(|it| it.name == "Prefix" && !it.text.is_empty());
    let needs_tag = terms
        .iter()
        .any(|it| it.name == "Tag" && it.text_of("Key").is_some());
    terms
        .iter()
        .all(|it| FILTER_ELEMENTS.contains(&it.name.as_str()))
        && (needs_tag || none_of(prefixes.copied(), |it| overlaps(prefix, it)))
}

fn google_rule(rule: &Element, prefix: &str) -> Retention {
    if rule
        .child("Condition")
        .is_some_and(|it| google_condition_excludes(it, prefix))
    {
        return Retention::Kept;
    }
    worst(rule, |part| match part.name.as_str() {
        "Action" if !part.children.is_empty() => worst(part, |action| match action.name.as_str() {
            "Delete" => Retention::TakenAway,
            // Even its class ARCHIVE is read without a restore.
            "SetStorageClass" | "AbortIncompleteMultipartUpload" => Retention::Kept,
            other => unknown(other),
        }),
        "Condition" => Retention::Kept,
        other => unknown(other),
    })
}

/// An object must meet every kind of condition, and one of the values of each.
fn google_condition_excludes(condition: &Element, prefix: &str) -> bool {
    let values = |name: &'static str| {
        condition
            .all(name)
            .flat_map(|it| match it.children.is_empty() {
                true => std::slice::from_ref(it),
                false => it.children.as_slice(),
            })
    };
    let may_end_name = |suffix: &str| {
        suffix.ends_with(|it: char| it.is_ascii_digit())
            || suffix.ends_with(".list")
            || ".list".ends_with(suffix)
    };
    let is_never_met = |term: &Element| match term.name.as_str() {
        "IsLive" => term.text.trim().eq_ignore_ascii_case("false"),
        "NumberOfNewerVersions" => term.text.trim().parse().is_ok_and(|it: u64| it > 0),
        "DaysSinceNoncurrentTime"
        | "NoncurrentTimeBefore"
        | "DaysSinceCustomTime"
        | "CustomTimeBefore" => !term.text.is_empty(),
        _ => false,
    };
    condition.children.iter().any(is_never_met)
        || none_of(values("MatchesPrefix"), |it| overlaps(prefix, it))
        || none_of(values("MatchesSuffix"), may_end_name)
}

/// Whether there are alternatives, and none of them matches.
fn none_of<'a>(
    alternatives: impl Iterator<Item = &'a Element>,
    matches: impl Fn(&str) -> bool,
) -> bool {
    alternatives.map(|it| matches(it.text.trim())).max() == Some(false)
}

fn overlaps(prefix: &str, covered: &str) -> bool {
    prefix.starts_with(covered) || covered.starts_with(prefix)
}

fn worst(parent: &Element, judge: impl Fn(&Element) -> Retention) -> Retention {
    parent
        .children
        .iter()
        .map(judge)
        .max()
        .unwrap_or(Retention::Kept)
}

fn unknown(name: &str) -> Retention {
    let name: String = name.chars().take(60).collect();
    Retention::Unknown(format!("Ringfort does not understand {name:?} in a rule"))
}

#[cfg(test)]
mod tests {
    use super::*;

    const EXPIRY: &str = "<Expiration><Days>9</Days></Expiration>";

    fn judge(rule: &str) -> Retention {
        let document =
            format!("<LifecycleConfiguration><Rule>{rule}</Rule></LifecycleConfiguration>");
        Retention::of(document.as_bytes(), "cold/")
    }

    #[track_caller]
    fn check(rule: &str, is_harmful: bool) {
        let expected = if is_harmful {
            Retention::TakenAway
        } else {
            Retention::Kept
        };
        assert_eq!(judge(rule), expected, "{rule}");
    }

    fn transition(class: &str) -> String {
        format!("<Transition><StorageClass>{class}</StorageClass></Transition>")
    }

    #[test]
    fn only_rules_that_reach_the_objects_count() {
        for (filter, is_harmful) in [
            ("<Status>Enabled</Status><Filter/>", true),
            ("<Status>Disabled</Status>", false),
            ("<Prefix>co</Prefix>", true),
            ("<Filter><And><Prefix>cold/a</Prefix></And></Filter>", true),
            ("<Filter><Prefix>logs/</Prefix></Filter>", false),
            ("<Filter><Prefix>logs/</Prefix><Or/></Filter>", true),
            ("<Filter><Tag><Key>a</Key></Tag></Filter>", false),
            ("<Filter><Tag/></Filter>", true),
        ] {
            check(&format!("{filter}{EXPIRY}"), is_harmful);
        }
        check(&transition("GLACIER"), true);
        check(&transition("STANDARD_IA"), false);
        check("<NoncurrentVersionExpiration/>", false);
    }

    #[test]
    fn googles_rules_are_read() {
        for (condition, is_harmful) in [
            ("<Age>30</Age>", true),
            ("<IsLive>true</IsLive>", true),
            ("<Age>30</Age><IsLive>false</IsLive>", false),
            ("<NumberOfNewerVersions>0</NumberOfNewerVersions>", true),
            ("<NumberOfNewerVersions>2</NumberOfNewerVersions>", false),
            ("<MatchesPrefix>logs/</MatchesPrefix>", false),
            (
                "<MatchesPrefix>a</MatchesPrefix><MatchesPrefix>c</MatchesPrefix>",
                true,
            ),
            (
                "<MatchesPrefix><Prefix>a</Prefix><Prefix>c</Prefix></MatchesPrefix>",
                true,
            ),
            ("<MatchesSuffix>.log</MatchesSuffix>", false),
            ("<MatchesSuffix>.1</MatchesSuffix>", true),
            ("<MatchesSuffix>st</MatchesSuffix>", true),
        ] {
            check(
                &format!("<Action><Delete/></Action><Condition>{condition}</Condition>"),
                is_harmful,
            );
        }
        check(
            "<Action><SetStorageClass>ARCHIVE</SetStorageClass></Action>",
            false,
        );
    }

    #[test]
    fn what_is_not_understood_is_not_harmless() {
        for retention in [
            judge("<Shred/>"),
            judge("<Action><Shred/></Action>"),
            judge("<Action>Delete</Action>"),
            judge("<Expiration><Hours>1</Hours></Expiration>"),
            judge(&transition("TAPE")),
            Retention::of(b"<ListBucketResult/>", ""),
            Retention::of(b"{}", ""),
        ] {
            assert!(matches!(retention, Retention::Unknown(_)), "{retention:?}");
        }
        check(&format!("<Shred/></Rule><Rule>{EXPIRY}"), true);
    }
}
