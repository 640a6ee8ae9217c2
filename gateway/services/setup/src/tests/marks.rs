//! What a plan shows, marks and warns of.

use super::plans::plan_for;
use super::{EVERYTHING, parse, try_parse};
use crate::{PlanOptions, file};
use ringfort_admin_api::setup::{Remark, SetupReport};

fn report(store: &str, file: &str) -> SetupReport {
    let report = plan_for(store, file, &PlanOptions::default()).report();
    assert_eq!(report.mistakes, [], "{file}");
    report
}

fn messages(remarks: &[Remark]) -> Vec<&str> {
    remarks.iter().map(|it| it.message.as_str()).collect()
}

/// Each case is a file with a gap, the narrow and the wide value for it, and the mark. The way back has no mark.
#[test]
fn a_change_is_marked_only_in_its_risky_direction() {
    let key = |field| format!("keys: {{key: {{role: read-only, secret: 12345678, {field}: @}}}}");
    let bucket = |fields: &str| format!("buckets: {{one: {{ownership: ObjectWriter, {fields}}}}}");
    let rule = |rest| bucket(&format!("lifecycle: [{{{rest}}}]"));
    let policy = |rest| format!("policies: {{p: {{document: {{Statement: {{{rest}}}}}}}}}");
    let denial = "{Statement: {Effect: Deny, Action: '*', Resource: '*'}}";
    let disabled = format!("{{own: {denial}}}");
    #[rustfmt::skip]
    let cases = [
        (key("active"), "false", "true", "enables"),
        (key("buckets"), "[one]", "[one, two]", "more buckets"),
        (key("expires"), "2099-01-01", "never", "no longer restricts"),
        (key("policy"), denial, "{}", "no longer restricts"),
        ("keys: {key: {role: @, secret: 12345678}}".into(), "read-only", "read-write", "stronger"),
        ("keys: {key: {role: admin, secret: 12345678, operator: @}}".into(), "false", "true", "over the cluster"),
        ("users: {ann: {policies: @}}".into(), "[]", "[AmazonS3FullAccess]", "AmazonS3FullAccess"),
        ("groups: {staff: {links: @}}".into(), "[]", "['oidc:staff']", "people of oidc:staff"),
        ("users: {ann: {inline_policies: @}}".into(), &disabled, "{}", "denial"),
        (policy("Effect: Allow, Resource: '*', Action: @"), "'s3:GetObject'", "'s3:Get*'", "allows s3:Get*"),
        (policy("Effect: Deny, Resource: '*', Action: @"), "'s3:Get*'", "'s3:GetObject'", "denial of s3:Get*"),
        (policy("Effect: Allow, Resource: '*', @"), "Action: '*', Condition: {Bool: {'aws:SecureTransport': true}}", "Action: '*'", "allows *"),
        (bucket("policy: @"), "none", "public", "anybody, even anonymous, s3:AbortMultipartUpload, s3:DeleteObject"),
        (bucket("acl: @"), "private", "public-read", "AllUsers"),
        (bucket("public_access_block: {BlockPublicPolicy: @}"), "true", "false", "BlockPublicPolicy off"),
        (bucket("versioning: @"), "enabled", "suspended", "deletes objects"),
        (bucket("object_lock: {mode: governance, days: @}"), "30", "3", "sooner"),
        (bucket("snapshot_schedule: {every_s: 1h, keep: @}"), "24", "2", "deletes objects"),
        (rule("Status: Enabled, Expiration: {Days: 7}, Filter: {Prefix: @}"), "tmp/", "''", "every object in the whole bucket"),
        (rule("Status: Enabled, Expiration: {Days: @}, Filter: {}"), "8", "7", "after 7d"),
        (rule("Status: @, NoncurrentVersionExpiration: {NoncurrentDays: 1}, Filter: {}"), "Disabled", "Enabled", "older versions"),
    ];
    for (file, narrow, wide, mark) in cases {
        let [narrow, wide] = [narrow, wide].map(|it| file.replace('@', it));
        let risks = report(&narrow, &wide).risks.unwrap();
        assert!(
            risks.iter().any(|it| it.to_string().contains(mark)),
            "{wide}: {risks:?}"
        );
        // A store never holds the word `never`.
        assert_eq!(
            report(&wide.replace(", expires: never", ""), &narrow)
                .risks
                .unwrap(),
            [],
            "{narrow}"
        );
    }
    let store = format!(
        "policies: {{p: {{document: {denial}}}}}\ngroups: {{g: {{policies: p}}}}\nusers: {{ann: {{groups: g}}}}"
    );
    let risks = report(&store, "users: {ann: {groups: []}}").risks.unwrap();
    assert_eq!(risks[0].message, "lifts the denials of the group g");
}

#[test]
fn a_diff_shows_values_but_no_secret() {
    let lines = |report: SetupReport| -> Vec<String> {
        let changes = report.changes.iter();
        changes
            .flat_map(|change| {
                change
                    .fields
                    .iter()
                    .flat_map(|it| file::diff(change.action, it))
            })
            .collect()
    };
    let store =
        "users: {ann: {tags: {a: x, b: x, c: x}, keys: {key: {secret: 12345678, active: false}}}}";
    let file = "users: {ann: {tags: {a: z, b: x}, keys: {key: {secret: 87654321, active: true}}}}";
    assert_eq!(
        lines(report(store, file)).join("|"),
        "  tags:|-   a: x|+   a: z|    b: x|-   c: x|- active: false|+ active: true|- secret: (secret)|+ secret: (another secret)"
    );
    let created = report("{}", EVERYTHING);
    let all = format!(
        "{created:?} {:?} {:?}",
        lines(created.clone()),
        report(EVERYTHING, "targets: {orders: {}}")
    );
    for secret in [
        "path-secret",
        "token-secret",
        "whsec_",
        "00001234",
        "from-the",
    ] {
        assert!(!all.contains(secret), "{secret}");
    }
}

#[test]
fn what_a_file_no_longer_names_stays_and_is_listed() {
    let public = crate::anonymous_policy("one", "download").unwrap();
    let store = format!(
        "groups: {{g: }}\nusers: {{ann: {{groups: [g], keys: {{old: {{secret: 12345678}}}}}}}}\nbuckets: {{one: {{ownership: BucketOwnerEnforced, policy: {public}}}}}"
    );
    assert_eq!(report(&store, &store).undeclared, []);
    let file = "users: {ann: {groups: null, keys: {}}}\nbuckets: {one: {policy: null}}";
    let plan = report(&store, file);
    assert_eq!(plan.changes, []);
    assert_eq!(
        messages(&plan.undeclared),
        [
            "key old of the user ann: it is not revoked",
            "bucket one: `policy`, which makes it public",
            "user ann: `groups: [\"g\"]`",
            "group g"
        ]
    );
    assert_eq!(parse(file).doubts.warnings.len(), 2);
    assert_eq!(parse("keys: {old: null}").doubts.warnings.len(), 1);
    for (value, warnings) in [("null", 1), ("~", 1), ("'null'", 0)] {
        let file = format!("buckets: {{one: {{tags: {{team: {value}}}}}}}");
        assert_eq!(parse(&file).doubts.warnings.len(), warnings, "{value}");
    }
}

#[test]
fn a_variables_name_does_not_become_a_secret() {
    let file = |secret: &str| format!("users: {{ann: {{keys: {{key: {{secret: '{secret}'}}}}}}}}");
    #[rustfmt::skip]
    let references = ["${SHOP_SECRET}", "${SHOP:-x}", "$SHOP_SECRET", "$shop_secret", "$(cat secret)", "{ env: SHOP }", "%SHOP_SECRET%", "{{ .Values.a }}"];
    for text in references.map(file) {
        let doubts = parse(&text).doubts;
        let mut plan = plan_for("{}", &text, &PlanOptions::default());
        plan.withhold(&doubts.new_placeholders(&plan.report().changes));
        assert_eq!(
            super::in_words(&plan.report()),
            ["create user ann:"],
            "{text}"
        );
        assert_eq!(doubts.new_placeholders(&report(&text, &text).changes), []);
    }
    for (secret, warnings) in [
        ("$ecretW0rd", 1),
        ("shop-${STAGE}", 1),
        ("$2b$10$abcdef", 0),
        ("pa$$word{1}", 0),
    ] {
        let doubts = parse(&file(secret)).doubts;
        assert_eq!(
            (doubts.placeholders.len(), doubts.warnings.len()),
            (0, warnings),
            "{secret}"
        );
    }
    assert_eq!(parse(EVERYTHING).doubts.warnings, []);
}

#[test]
fn a_withheld_secret_holds_back_no_revocation() {
    let file = |fields: &str| format!("keys: {{key: {{role: read-only, {fields}}}}}");
    let changes = |old: &str, is_active: bool| {
        let text = file(&format!("secret: $NEW_SECRET, active: {is_active}"));
        let mut plan = plan_for(&file(old), &text, &PlanOptions::default());
        plan.withhold(&parse(&text).doubts.placeholders);
        plan.changes
    };
    let disabling = changes("secret: old-secret", false);
    assert_eq!(disabling[0].goal["secret"], "old-secret");
    assert!(disabling[0].touches("active"));
    assert!(changes("secret: old-secret", true).is_empty());
    assert!(changes("secret: old-secret, active: false", true).is_empty());
}

#[test]
fn a_blank_filter_expires_nothing_and_holds_back_no_other_setting() {
    let file = |filter: &str, policy: &str| {
        let rule = format!("{{Status: Enabled, Filter: {filter}, Expiration: {{Days: 7}}}}");
        format!("buckets: {{one: {{policy: {policy}, lifecycle: [{rule}]}}}}")
    };
    let changes = |store: &str, text: &str| {
        let mut plan = plan_for(store, text, &PlanOptions::default());
        plan.withhold(&parse(text).doubts.new_placeholders(&plan.report().changes));
        plan.changes
    };
    let (old, blank) = (file("{Prefix: tmp/}", "download"), "{Prefix: }");
    let unchanged = changes(&old, &file(blank, "download"));
    assert!(!unchanged.iter().any(|it| it.touches("lifecycle")));
    let closing = changes(&old, &file(blank, "none"));
    assert!(closing[0].touches("policy") && !closing[0].touches("lifecycle"));
    assert!(closing[0].goal["lifecycle"].to_string().contains("tmp/"));
    let creation = changes("{}", &file(blank, "none"));
    assert!(!creation[0].goal.contains_key("lifecycle"));
    assert!(changes(&old, &file("{Prefix: ''}", "download"))[0].touches("lifecycle"));
}

#[test]
fn sizes_and_spans_have_short_forms() {
    let short = "quota: 1.5TB\nbuckets: {one: {quota: 10Gi, feed: {retention_s: 1d12h}}}";
    let long = "quota: {bytes: 1500GB}\nbuckets: {one: {quota: {bytes: 10GiB}, feed: {retention_s: 129600}}}";
    assert_eq!(parse(short).setup, parse(long).setup);
    assert!(
        try_parse("quota: 1000")
            .err()
            .unwrap()
            .message
            .contains("bytes, objects")
    );
}

#[test]
fn a_denial_that_cannot_match_gets_a_warning_wherever_it_stands() {
    for place in [
        "policies: {p: {document: @}}",
        "groups: {g: {inline_policies: {p: @}}}",
        "keys: {key: {role: read-only, secret: 12345678, policy: @}}",
    ] {
        for (resource, expected) in [("app", true), ("app/*", false)] {
            let policy = format!(
                "{{Statement: {{Effect: Deny, Action: 's3:GetObject', Resource: 'arn:aws:s3:::{resource}'}}}}"
            );
            let warnings = report("groups: {}", &place.replace('@', &policy)).notes;
            let text = messages(&warnings).concat();
            assert_eq!(text.contains("does not apply"), expected, "{place}");
        }
    }
}
