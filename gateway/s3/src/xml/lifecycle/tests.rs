#![allow(clippy::unwrap_used, reason = "test code")]

use super::*;
use crate::error::ErrorCode;
use crate::lifecycle::NoncurrentExpiration;

const ONE_DAY: &str = "<Expiration><Days>1</Days></Expiration>";
const STATUS: &str = "<Status>Enabled</Status>";

fn read(rules: &str) -> Result<Lifecycle, S3Error> {
    let body = format!("<LifecycleConfiguration xmlns='u'>{rules}</LifecycleConfiguration>");
    let mut count = 0;
    read_lifecycle(body.as_bytes(), TransitionMinimumSize::default(), || {
        count += 1;
        format!("new-{count}")
    })
}

/// Builds a rule for all objects that contains the XML `inner`.
fn rule(inner: &str) -> String {
    format!("<Rule><Filter/>{STATUS}{inner}</Rule>")
}

/// Builds a rule with this filter that expires objects after one day.
fn filtered(filter: &str) -> String {
    format!("<Rule><Filter>{filter}</Filter>{STATUS}{ONE_DAY}</Rule>")
}

#[track_caller]
fn refused(rules: &str, code: ErrorCode, message: &str) {
    let error = read(rules).unwrap_err();
    assert_eq!(error.code, code, "{rules}");
    assert!(
        error.message.contains(message),
        "{rules}: {}",
        error.message
    );
}

#[test]
fn what_is_set_is_read_back_in_the_same_form() {
    for rules in [
        "<Rule><ID>a</ID><Prefix>test1/</Prefix><Status>Enabled</Status><Expiration><Days>31</Days></Expiration></Rule>\
         <Rule><ID>b</ID><Prefix></Prefix><Status>Disabled</Status><Expiration><Days>1</Days></Expiration></Rule>",
        "<Rule><ID>a</ID><Filter></Filter><Status>Enabled</Status>\
         <Expiration><ExpiredObjectDeleteMarker>true</ExpiredObjectDeleteMarker></Expiration>\
         <NoncurrentVersionExpiration><NoncurrentDays>2</NoncurrentDays>\
         <NewerNoncurrentVersions>500</NewerNoncurrentVersions></NoncurrentVersionExpiration>\
         <AbortIncompleteMultipartUpload><DaysAfterInitiation>7</DaysAfterInitiation></AbortIncompleteMultipartUpload></Rule>",
        "<Rule><ID>a &amp; b</ID><Filter><And><Prefix></Prefix><Tag><Key>k</Key><Value></Value></Tag>\
         <ObjectSizeGreaterThan>0</ObjectSizeGreaterThan><ObjectSizeLessThan>9</ObjectSizeLessThan></And></Filter>\
         <Status>Enabled</Status><Expiration><Date>2026-01-02T00:00:00.000Z</Date></Expiration></Rule>",
        "<Rule><ID>a</ID><Filter><Tag><Key>k</Key><Value>v</Value></Tag></Filter><Status>Enabled</Status>\
         <Expiration><Days>1</Days></Expiration></Rule>",
    ] {
        let lifecycle = read(rules).unwrap();
        let written = write_lifecycle(&lifecycle);
        assert!(written.contains(rules), "{written}");
    }
}

#[test]
fn a_rule_without_an_id_gets_one() {
    let rules = read(&[rule(ONE_DAY), rule(ONE_DAY)].concat())
        .unwrap()
        .rules;
    assert_eq!(
        (rules[0].id.as_str(), rules[1].id.as_str()),
        ("new-1", "new-2")
    );
}

#[test]
fn a_document_without_ids_that_is_set_again_changes_nothing() {
    let two_days = ONE_DAY.replace('1', "2");
    let document = [rule(ONE_DAY), rule(&two_days)].concat();
    let before = read(&document).unwrap();
    let again = |document: &str| {
        let (mut made, mut count) = (BTreeSet::new(), 0);
        let body = format!("<LifecycleConfiguration>{document}</LifecycleConfiguration>");
        let read = read_lifecycle(body.as_bytes(), TransitionMinimumSize::default(), || {
            count += 1;
            made.insert(format!("other-{count}"));
            format!("other-{count}")
        });
        let mut read = read.unwrap();
        read.keep_ids(&before, &made);
        read
    };
    assert_eq!(again(&document), before);

    let ids = |document: &str| -> Vec<String> {
        let rules = again(document).rules.into_iter();
        rules.map(|rule| rule.id).collect()
    };
    let changed = [rule(ONE_DAY), rule(ONE_DAY)].concat();
    assert_eq!(ids(&changed), ["new-1", "other-2"]);

    // The client now gives the first rule's old id to the second rule. The first rule must get a new id, so that ids stay unique.
    let taken = rule(&format!("<ID>new-1</ID>{two_days}"));
    assert_eq!(ids(&[rule(ONE_DAY), taken].concat()), ["other-1", "new-1"]);
    let named = rule(&format!("<ID>a</ID>{ONE_DAY}"));
    assert_eq!(ids(&named), ["a"]);
}

#[test]
fn an_id_is_short_and_comes_once() {
    let with_id = |id: &str| rule(&format!("<ID>{id}</ID>{ONE_DAY}"));
    assert!(read(&with_id(&"a".repeat(255))).is_ok());
    let argument = ErrorCode::InvalidArgument;
    refused(&with_id(&"a".repeat(256)), argument, "limit of 255");
    refused(
        &[with_id("a"), with_id("a")].concat(),
        argument,
        "must be unique",
    );
}

#[test]
fn a_rule_has_a_status_an_action_and_says_what_it_is_for() {
    for odd in [
        String::new(),
        rule(ONE_DAY).repeat(1_001),
        format!("<Rule><Filter/>{ONE_DAY}</Rule>"),
        format!("<Rule><Filter/><Status>enabled</Status>{ONE_DAY}</Rule>"),
        format!("<Rule>{STATUS}{ONE_DAY}</Rule>"),
        rule(&format!("{ONE_DAY}<Colour/>")),
        rule(&[ONE_DAY, ONE_DAY].concat()),
        rule("<Expiration/>"),
        rule("<Expiration><Days>x</Days></Expiration>"),
        rule("<Expiration><Days>1</Days><Date>2026-01-02T00:00:00Z</Date></Expiration>"),
        rule(
            "<Expiration><Days>1</Days><ExpiredObjectDeleteMarker>false</ExpiredObjectDeleteMarker></Expiration>",
        ),
        rule("<NoncurrentVersionExpiration/>"),
        rule(
            "<NoncurrentVersionExpiration><NewerNoncurrentVersions>1</NewerNoncurrentVersions></NoncurrentVersionExpiration>",
        ),
        rule("<AbortIncompleteMultipartUpload/>"),
    ] {
        refused(&odd, ErrorCode::MalformedXML, "");
    }
    assert_eq!(
        read(&rule(ONE_DAY).repeat(1_000)).unwrap().rules.len(),
        1_000
    );
    refused(&rule(""), ErrorCode::InvalidRequest, "At least one action");
}

#[test]
fn days_are_positive_and_dates_are_midnights() {
    let argument = ErrorCode::InvalidArgument;
    refused(
        &rule("<Expiration><Days>0</Days></Expiration>"),
        argument,
        "'Days' for Expiration",
    );

    let older = |days: i32| {
        rule(&format!(
            "<NoncurrentVersionExpiration><NoncurrentDays>{days}</NoncurrentDays></NoncurrentVersionExpiration>"
        ))
    };
    refused(
        &older(-1),
        argument,
        "'NoncurrentDays' for NoncurrentVersionExpiration",
    );
    let kept = NoncurrentExpiration {
        days: 3,
        newer: None,
    };
    assert_eq!(read(&older(3)).unwrap().rules[0].older, Some(kept));

    let on = |date: &str| rule(&format!("<Expiration><Date>{date}</Date></Expiration>"));
    for good in [
        "2026-01-02",
        "2026-01-02T00:00:00Z",
        "2026-01-02T00:00:00+00:00",
    ] {
        let read = read(&on(good)).unwrap().rules[0].expiration;
        assert_eq!(read, Some(Expiration::From(1_767_312_000_000)), "{good}");
    }
    refused(&on("2026-01-02T00:00:01Z"), argument, "midnight");
    refused(&on("20260102"), ErrorCode::MalformedXML, "");
}

#[test]
fn a_filter_has_one_condition_or_joins_several() {
    let tag = "<Tag><Key>k</Key><Value>v</Value></Tag>";
    let (above, below) = (
        "<ObjectSizeGreaterThan>5</ObjectSizeGreaterThan>",
        "<ObjectSizeLessThan>5</ObjectSizeLessThan>",
    );
    let joined = |inner: &str| filtered(&format!("<And>{inner}</And>"));

    for odd in [
        filtered(&[tag, above].concat()),
        filtered(&[tag, tag].concat()),
        filtered("<And/>"),
        joined(tag),
        filtered(&format!("<Prefix>a</Prefix><And>{tag}{above}</And>")),
        filtered("<Tag><Key>k</Key></Tag>"),
        filtered("text"),
    ] {
        refused(&odd, ErrorCode::MalformedXML, "");
    }
    assert!(read(&joined(&format!("<Prefix/>{tag}"))).is_ok());

    let request = ErrorCode::InvalidRequest;
    refused(&joined(&[tag, tag].concat()), request, "Duplicate Tag Keys");
    refused(
        &joined(&[above, below].concat()),
        request,
        "greater than 'ObjectSizeGreaterThan'",
    );
    refused(
        &filtered("<ObjectSizeLessThan>0</ObjectSizeLessThan>"),
        request,
        "between 1 and",
    );
    refused(&filtered(&tag.replace('k', "aws:k")), request, "");
    refused(
        &filtered(&format!("<Prefix>{}</Prefix>", "a".repeat(1_025))),
        request,
        "1024",
    );
}

#[test]
fn uploads_and_delete_markers_have_neither_tags_nor_sizes() {
    let abort = "<AbortIncompleteMultipartUpload><DaysAfterInitiation>1</DaysAfterInitiation></AbortIncompleteMultipartUpload>";
    let marker =
        "<Expiration><ExpiredObjectDeleteMarker>true</ExpiredObjectDeleteMarker></Expiration>";
    for (action, name) in [(abort, "AbortIncomplete"), (marker, "ExpiredObject")] {
        for (filter, what) in [
            ("<Tag><Key>k</Key><Value>v</Value></Tag>", "with Tags"),
            (
                "<ObjectSizeLessThan>5</ObjectSizeLessThan>",
                "with Object Size",
            ),
        ] {
            let rules = filtered(filter).replace(ONE_DAY, action);
            refused(&rules, ErrorCode::InvalidRequest, name);
            refused(&rules, ErrorCode::InvalidRequest, what);
        }
    }
}

#[test]
fn both_versions_of_the_api_are_taken_but_not_together() {
    let first = format!("<Rule><Prefix>a</Prefix>{STATUS}{ONE_DAY}</Rule>");
    let second = rule(ONE_DAY);
    let request = ErrorCode::InvalidRequest;
    refused(
        &[first.as_str(), &second].concat(),
        request,
        "Filter element",
    );
    refused(
        &[second.as_str(), &first].concat(),
        request,
        "Base level prefix",
    );
    let newer = "<NoncurrentVersionExpiration><NoncurrentDays>1</NoncurrentDays>\
        <NewerNoncurrentVersions>1</NewerNoncurrentVersions></NoncurrentVersionExpiration>";
    refused(
        &first.replace(ONE_DAY, newer),
        request,
        "NewerNoncurrentVersions",
    );
}

fn transition(time: &str, class: &str) -> String {
    let prefix = if time.contains("Noncurrent") {
        "NoncurrentVersion"
    } else {
        ""
    };
    format!("<{prefix}Transition>{time}<StorageClass>{class}</StorageClass></{prefix}Transition>")
}

#[test]
fn transitions_are_read_back() {
    let older =
        "<NoncurrentDays>2</NoncurrentDays><NewerNoncurrentVersions>3</NewerNoncurrentVersions>";
    for time in ["<Days>0</Days>", "<Date>2026-01-02T00:00:00.000Z</Date>"] {
        let actions = transition(time, "GLACIER") + &transition(older, "GLACIER");
        assert!(write_lifecycle(&read(&rule(&actions)).unwrap()).contains(&actions));
    }
}

#[test]
fn transitions_that_are_malformed_or_out_of_order_are_refused() {
    use ErrorCode::{InvalidArgument, InvalidRequest, MalformedXML};
    let after = |days: i32, class| transition(&format!("<Days>{days}</Days>"), class);
    let on = |date| transition(&format!("<Date>{date}</Date>"), "GLACIER");
    for (actions, code, message) in [
        (transition("", "GLACIER"), MalformedXML, ""),
        (after(1, "STANDARD"), MalformedXML, ""),
        (after(-1, "GLACIER"), InvalidArgument, "nonnegative"),
        (on("2026-01-02T01:00:00Z"), InvalidArgument, "midnight"),
        (on("2026-01-02") + ONE_DAY, InvalidRequest, "mixed"),
        (after(1, "GLACIER") + ONE_DAY, InvalidArgument, "Expiration"),
        (
            after(1, "GLACIER") + &after(2, "GLACIER"),
            InvalidRequest,
            "different",
        ),
        (
            after(1, "GLACIER") + &after(30, "STANDARD_IA"),
            InvalidArgument,
            "greater",
        ),
    ] {
        refused(&rule(&actions), code, message);
    }
}
