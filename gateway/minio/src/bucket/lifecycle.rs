//! Translates lifecycle rules one by one. A rule may lose an action, but never part of its filter: it deletes nothing that the
//! source would have kept.

use super::element;
use crate::Omission;
use crate::documents::{OWN_ACTIONS, tidy_actions, with_standard_filter};
use ringfort_s3::error::S3Error;
use ringfort_s3::lifecycle::{FilterPlace, Lifecycle, TransitionMinimumSize};
use ringfort_s3::xml::lifecycle::read_lifecycle;
use ringfort_s3::xml::tree::Element;

const ROOT: &str = "LifecycleConfiguration";

pub(super) fn translate(
    document: &[u8],
    item: &str,
    omissions: &mut Vec<Omission>,
) -> Result<Option<Lifecycle>, S3Error> {
    let smallest = TransitionMinimumSize::default();
    let mut rules = Vec::new();
    for (index, mut rule) in element::parse(document, ROOT)?
        .take("Rule")
        .into_iter()
        .enumerate()
    {
        let id = match rule.text_at(&["ID"]) {
            "" => format!("imported-{}", index + 1),
            id => id.to_owned(),
        };
        let item = format!("{item} rule {id}");
        translate_actions(&mut rule, &item, omissions);
        if !rule
            .children
            .iter()
            .any(|it| !["ID", "Status", "Filter", "Prefix"].contains(&it.name.as_str()))
        {
            continue;
        }
        let read = |rule: Element| {
            read_lifecycle(
                Element::new(ROOT, vec![rule]).to_xml().as_bytes(),
                smallest,
                || id.clone(),
            )
        };
        match read(rule.clone()).or_else(|_| read(with_standard_filter(rule))) {
            Ok(read) => rules.extend(read.rules),
            Err(error) => omissions.push(Omission::skipped(
                &item,
                format!("not imported: {}", error.message),
            )),
        }
    }
    // S3 does not mix the two ways to write a prefix.
    if rules
        .iter()
        .any(|rule| rule.filter.place != FilterPlace::Rule)
    {
        for rule in rules
            .iter_mut()
            .filter(|rule| rule.filter.place == FilterPlace::Rule)
        {
            rule.filter.place = FilterPlace::Filter;
        }
    }
    Ok((!rules.is_empty()).then_some(Lifecycle { rules, smallest }))
}

fn translate_actions(rule: &mut Element, item: &str, omissions: &mut Vec<Omission>) {
    let mut leave_out = |parent: &mut Element, name: &str, why: &str| {
        if parent.take(name).iter().any(element::is_set) {
            omissions.push(Omission::skipped(item, format!("left out {name}, {why}")));
        }
    };
    for name in ["Transition", "NoncurrentVersionTransition"] {
        leave_out(rule, name, "because it names a storage class of the source");
    }
    for name in OWN_ACTIONS {
        leave_out(rule, name, "which only MinIO has");
    }
    if let Some(expiration) = rule.child_mut("Expiration") {
        leave_out(
            expiration,
            "ExpiredObjectAllVersions",
            "which only MinIO has: older versions stay",
        );
        if expiration.children.len() > 1 {
            leave_out(
                expiration,
                "ExpiredObjectDeleteMarker",
                "which needs a rule of its own",
            );
        }
    }
    if tidy_actions(rule) {
        omissions.push(Omission::note(
            item,
            "surplus versions expire after one day instead of at once",
        ));
    }
}
