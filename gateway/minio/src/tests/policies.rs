use super::with_request;
use crate::policy::{Holder, Reading, Translation};
use ringfort_policy::{AccessLevel, Permission, Policy, ResourceType, Verdict};
use serde_json::{Value, json};

/// `EFFECT ACTION,… RESOURCE,…`; a `!` negates a list.
pub(super) fn statement(written: &str) -> Value {
    let words: Vec<_> = written.split(' ').collect();
    let mut statement = json!({"Effect": words[0]});
    for (element, list, prefix) in [
        ("Action", words[1], ""),
        ("Resource", words[2], "arn:aws:s3:::"),
    ] {
        let not = if list.starts_with('!') { "Not" } else { "" };
        statement[format!("{not}{element}")] = list
            .trim_start_matches('!')
            .split(',')
            .map(|it| format!("{prefix}{it}"))
            .collect();
    }
    statement
}

fn when(written: &str, operator: &str, key: &str, value: &str) -> Value {
    let mut statement = statement(written);
    statement["Condition"] = json!({operator: {key: [value]}});
    statement
}

/// Each request begins with `+` if it is allowed, or `-`. A lone `Deny` limits `s3:*`. Returns the number of omissions.
#[track_caller]
fn check_as(holder: Holder, tested: Value, requests: &str) -> usize {
    let mut statements =
        Vec::from_iter((tested["Effect"] == "Deny").then(|| statement("Allow s3:* *")));
    statements.push(tested);
    let mut omissions = Vec::new();
    let text = Translation::new(
        &json!({"Statement": statements}),
        holder,
        Reading::default(),
        "p",
        &mut omissions,
    )
    .document();
    let policy = Policy::parse_of_identity(&text).unwrap();
    assert!(policy.diagnostics.warnings.is_empty(), "{text}");
    for request in requests.split(", ") {
        let verdict = with_request(&request[1..], |request| policy.judge(request));
        assert_eq!(
            matches!(verdict, Verdict::Allowed(..)),
            request.starts_with('+'),
            "{request}: {text}"
        );
    }
    omissions.len()
}

#[track_caller]
fn check(tested: Value, requests: &str) -> usize {
    check_as(Holder::Identity, tested, requests)
}

#[test]
fn actions_cover_the_requests_that_minio_checks_them_for() {
    #[rustfmt::skip]
    let cases = [
        ("Deny s3:GetObject,s3:DeleteObject b/*", "-GetObjectVersion b/k, -DeleteObjectVersion b/k, +PutObject b/k"),
        ("Deny s3:DeleteObjectVersion b/*", "-DeleteObjectVersion b/k, +DeleteObject b/k"),
        ("Allow s3:DeleteObjectVersion,s3:GetObjectVersionTagging b/*", "-DeleteObjectVersion b/k, -GetObjectVersionTagging b/k"),
        ("Deny s3:GetObjectVersion b/*", "-GetObject b/k"),
        ("Allow s3:GetObjectVersion* b/*", "-GetObjectVersion b/k"),
        ("Allow !s3:DeleteObject b/*", "-DeleteObjectVersion b/k, +GetObjectVersion b/k"),
        ("Deny !s3:DeleteObject b/*", "+DeleteObject b/k, -DeleteObjectVersion b/k"),
        ("Deny !s3:GetObject b/*", "+GetObjectVersion b/k, -PutObject b/k, -ListBucket b"),
        ("Allow s3:PutObject* b/*", "+PutObjectTagging b/k, -PutObjectAcl b/k"),
        ("Deny s3:PutBucketPolicy b", "-PutBucketAcl b, -PutObjectAcl b/k, -PutBucketWebsite b, +PutObject b/k"),
        ("Allow s3:ListBucket b", "+ListBucketVersions b"),
        ("Allow s3:PutObject b/*", "+PutObjectTagging b/k s3:ObjectCreationOperation=true, -PutObjectTagging b/k"),
        ("Deny s3:ForceDeleteBucket b/*", "-ForceDeleteBucket b, +DeleteBucket b, +ForceDeleteBucket c"),
        ("Allow !s3:ForceDeleteBucket *", "-ForceDeleteBucket b, +DeleteBucket b"),
        ("Allow s3:Delete* *", "-ForceDeleteBucket b, +DeleteBucket b"),
        ("Deny * b/*", "-GetObject other/k"),
    ];
    for (written, requests) in cases {
        assert_eq!(check(statement(written), requests), 0, "{written}");
    }
    assert_eq!(
        check(
            json!({"Effect": "Allow", "Action": "admin:*"}),
            "-GetObject b/k"
        ),
        0
    );
}

#[test]
fn denying_writes_and_deletions_leaves_no_way_to_change_an_object() {
    for permission in Permission::ALL {
        let (name, is_of_object) = (
            permission.name(),
            permission.resource() == ResourceType::Object,
        );
        let resource = if is_of_object { "b/k" } else { "b" };
        check(statement("Allow s3:* *"), &format!("+{name} {resource}"));
        check(statement("Deny s3:* b/*"), &format!("-{name} {resource}"));
        // These change no version, and MinIO allows them too.
        let is_harmless = permission.level() == AccessLevel::Read
            || [
                "CreateBucket",
                "AbortMultipartUpload",
                "RestoreObject",
                "BypassGovernanceRetention",
            ]
            .contains(&name);
        let sign = if is_harmless { '+' } else { '-' };
        check(
            statement("Deny s3:Put*,s3:Delete* *"),
            &format!("{sign}{name} {resource}"),
        );
    }
}

#[test]
fn replicas_need_what_minio_asks_of_a_plain_write() {
    #[rustfmt::skip]
    let cases = [
        (statement("Deny s3:PutObject b/*"), "-ReplicateObject b/k, +ReplicateDelete b/k, +ReplicateObject c/k", 0),
        (statement("Deny s3:DeleteObject b/*"), "-ReplicateDelete b/k, +ReplicateObject b/k", 0),
        (statement("Deny s3:RestoreObject,s3:ReplicateTags b/*"), "-RestoreObject b/k, -ReplicateTags b/k", 0),
        (statement("Allow s3:RestoreObject b/*"), "+RestoreObject b/k", 0),
        (statement("Allow s3:Replicate*,s3:DeleteObject b/*"), "+ReplicateDelete b/k, -ReplicateObject b/k", 2),
        (when("Deny s3:PutObject b/*", "StringEquals", "s3:x-amz-storage-class", "A"), "+PutObject b/k, -ReplicateObject b/k", 0),
        (when("Allow s3:* b/*", "StringNotEquals", "s3:x-amz-storage-class", "A"), "+PutObject b/k, -ReplicateObject b/k", 0),
    ];
    for (tested, requests, omissions) in cases {
        assert_eq!(check(tested, requests), omissions, "{requests}");
    }
}

#[test]
fn resources_match_buckets_as_in_minio() {
    #[rustfmt::skip]
    let cases = [
        ("Deny s3:ListBucket b/*", "-ListBucket b, +ListBucket bb"),
        ("Allow s3:* b/*", "+ListBucket b, +GetObjectAcl b/k, -ListAllMyBuckets *"),
        ("Allow s3:* b", "+ListBucket b, -GetObject b/k"),
        ("Allow s3:* b/home/*", "+GetObject b/home/k, -ListBucket b, -PutObjectAcl b/home/k"),
        ("Allow s3:* *-logs/*", "+ListBucket a-logs, -GetObject b/a-logs, -GetObjectAcl b/a-logs/k"),
        ("Allow s3:* *-logs", "-ListBucket a-logs"),
        ("Allow s3:* !b/*", "-DeleteBucket b, +DeleteBucket c"),
        ("Deny s3:* !b/home/*", "-ListBucket b, +GetObject b/home/k"),
        ("Deny s3:GetObject b/k", "-GetObject b/k/"),
        ("Deny s3:GetObject b/${aws:userid}/*", "-GetObject b/ann/k aws:username=ann, +GetObject b/bob/k aws:username=ann"),
    ];
    for (written, requests) in cases {
        assert_eq!(check(statement(written), requests), 0, "{written}");
    }
}

/// In DeleteObjects, MinIO compares an empty version id for every entry.
#[test]
fn a_condition_on_the_version_id_allows_no_batch_deletion_that_minio_denied() {
    #[rustfmt::skip]
    let cases = [
        ("Deny", "", "-GetObject b/k, +GetObjectVersion b/k s3:versionid=1, -DeleteObjectVersion b/k s3:versionid=1", 1),
        ("Allow", "1", "+GetObjectVersion b/k s3:versionid=1, -DeleteObjectVersion b/k s3:versionid=1", 1),
        ("Deny", "1", "-DeleteObjectVersion b/k s3:versionid=1, +DeleteObjectVersion b/k s3:versionid=2", 0),
    ];
    for (effect, id, requests, omissions) in cases {
        let written = format!("{effect} s3:* *");
        let tested = when(&written, "StringEquals", "s3:versionid", id);
        assert_eq!(check(tested, requests), omissions, "{effect} {id}");
    }
}

#[test]
fn conditions_treat_absent_keys_as_minio_does() {
    #[rustfmt::skip]
    let cases = [
        ("Deny", "StringLike", "aws:Referer", "*", "-PutObject b/k"),
        ("Allow", "StringNotEquals", "aws:Referer", "", "-PutObject b/k, +PutObject b/k aws:Referer=x"),
        ("Allow", "Null", "aws:Referer", "true", "-PutObject b/k"),
        ("Deny", "Null", "s3:prefix", "true", "-ListBucket b, +ListBucket b s3:prefix=a"),
        ("Allow", "NumericNotEquals", "s3:max-keys", "5", "-ListBucket b, +ListBucket b s3:max-keys=6"),
        ("Allow", "ForAllValues:StringNotEquals", "s3:prefix", "a", "-ListBucket b, +ListBucket b s3:prefix=c"),
        ("Deny", "StringEquals", "aws:userid", "ann", "-GetObject b/k aws:username=ann, +GetObject b/k aws:username=bob"),
        ("Deny", "NumericGreaterThan", "s3:signatureAge", "9", "-GetObject b/k s3:signatureAge=10, +GetObject b/k s3:signatureAge=1"),
    ];
    for (effect, operator, key, value, requests) in cases {
        assert_eq!(
            check(
                when(&format!("{effect} s3:* *"), operator, key, value),
                requests
            ),
            0,
            "{key}"
        );
    }
    let tags = when(
        "Allow s3:PutObject *",
        "ForAnyValue:StringNotEquals",
        "s3:RequestObjectTagKeys",
        "a",
    );
    check(
        tags,
        "+PutObject b/k, -PutObject b/k s3:RequestObjectTagKeys=a s3:RequestObjectTagKeys=c",
    );
}

#[test]
fn what_has_no_translation_allows_less_and_is_named() {
    let tagged =
        "+GetObject b/k s3:ExistingObjectTag/a=1, -DeleteObject b/k s3:ExistingObjectTag/a=1";
    #[rustfmt::skip]
    let cases = [
        (when("Allow s3:* *", "StringNotEquals", "aws:groups", "guests"), "-GetObject b/k"),
        (when("Deny s3:* b/*", "StringEquals", "aws:principaltype", "AssumedRole"), "-GetObject b/k, +GetObject c/k"),
        (when("Allow s3:* *", "NumericLessThan", "s3:signatureAge", "9"), "-GetObject b/k s3:signatureAge=1"),
        (when("Allow s3:* *", "StringEquals", "s3:ExistingObjectTag/a", "1"), tagged),
        (when("Deny s3:PutObject b/*", "Resembles", "s3:prefix", "a"), "-GetObject c/k"),
        (statement("Allow s3:* b/${aws:groups}/*,c/*"), "-GetObject b/ann/k aws:groups=ann, +GetObject c/k"),
        (statement("Deny s3:* b/${aws:groups}/*"), "-GetObject b/staff/k, +GetObject c/k"),
    ];
    for (tested, requests) in cases {
        assert_eq!(check(tested, requests), 1, "{requests}");
    }
}

/// `jwt:present` marks a requester with claims. Release 0.6.0 judges everybody as one without.
#[test]
fn claims_count_for_those_who_have_them_and_spare_nobody_else() {
    let guest = "jwt:present=true jwt:groups=staff jwt:groups=guests";
    let staff = "jwt:present=true jwt:groups=staff";
    let by_group = format!("-GetObject b/k {guest}, +GetObject b/k {staff}, -GetObject b/k");
    #[rustfmt::skip]
    let cases = [
        (statement("Allow s3:* b/${jwt:sub}/*,c/*"),
            "+GetObject b/ann/k jwt:present=true jwt:sub=ann, -GetObject b/jo/k jwt:present=true jwt:sub=ann, +GetObject c/k"),
        (statement("Deny s3:* b/${jwt:sub}/*"),
            "-GetObject b/ann/k jwt:present=true jwt:sub=ann, +GetObject b/jo/k jwt:present=true jwt:sub=ann, -GetObject b/jo/k"),
        (when("Deny s3:* *", "StringEquals", "jwt:groups", "guests"), &by_group),
        (when("Allow s3:* *", "ForAnyValue:StringNotEquals", "jwt:groups", "guests"), &by_group),
    ];
    for (tested, requests) in cases {
        assert_eq!(check(tested, requests), 1, "{requests}");
    }
}

/// To allow nothing is not enough: the user's other policies may allow what this one denied.
#[test]
fn an_untranslatable_policy_with_a_denial_denies_everything() {
    for (written, is_denied) in [("Deny s3:PutObject b/*", true), ("Allow s3:* *", false)] {
        let mut unreadable = statement(written);
        unreadable["Unknown"] = json!("element");
        let (policy, mut omissions) = (json!({"Statement": [unreadable]}), Vec::new());
        let text = Translation::new(
            &policy,
            Holder::Identity,
            Reading::default(),
            "p",
            &mut omissions,
        )
        .document();
        let policy = Policy::parse_of_identity(&text).unwrap();
        let expected = if is_denied {
            Verdict::Denied(0)
        } else {
            Verdict::Silent
        };
        for request in ["PutObject b/k", "GetObject c/k"] {
            let verdict = with_request(request, |request| policy.judge(request));
            assert_eq!(verdict, expected, "{request}: {text}");
        }
        assert_eq!(omissions.len(), 1);
    }
}

#[test]
fn a_service_account_lists_versions_only_by_an_action_that_its_parent_has() {
    let policy = json!({"Statement": statement("Allow s3:ListBucket b")});
    let holder = Holder::ServiceAccount(
        Translation::new(
            &policy,
            Holder::Identity,
            Reading::default(),
            "p",
            &mut Vec::new(),
        )
        .listings,
    );
    check_as(
        holder,
        statement("Allow s3:ListBucketVersions b"),
        "-ListBucketVersions b",
    );
    check_as(
        holder,
        statement("Allow s3:ListBucket b"),
        "+ListBucketVersions b",
    );
}

#[test]
fn a_condition_on_the_clients_address_is_worth_a_note() {
    let local = when("Allow s3:* *", "IpAddress", "aws:SourceIp", "10.0.0.0/8");
    let requests = "+GetObject b/k aws:SourceIp=10.1.1.1, -GetObject b/k aws:SourceIp=11.1.1.1";
    assert_eq!(check(local, requests), 1);
}

#[test]
fn a_buckets_policy_never_names_the_forced_deletion() {
    for written in ["Allow s3:*Bucket b", "Deny s3:ForceDeleteBucket b"] {
        let mut tested = statement(written);
        tested["Principal"] = json!("*");
        let policy = json!({"Statement": tested});
        let text = Translation::new(
            &policy,
            Holder::Bucket,
            Reading::default(),
            "p",
            &mut Vec::new(),
        )
        .document();
        assert!(!text.contains("Force") && !text.contains("[]"), "{text}");
    }
}

#[test]
fn the_directorys_keys_are_kept_and_their_denials_spare_nobody_else() {
    const ANN: &str = "aws:username=ldap-1 ldap:username=ann ldap:user=UID=ann ldap:groups=CN=staff ldap:groups=CN=other";
    const LOCAL: &str = "aws:username=bob";
    let in_group = |written, operator| when(written, operator, "ldap:groups", "cn=staff");
    #[rustfmt::skip]
    let cases = [
        (statement("Allow s3:* b/${ldap:username}/*"), "+ann ANN, -ldap-1 ANN, -bob ANN, +bob LOCAL, -ann LOCAL", 0),
        (statement("Deny s3:* b/${ldap:username}/*"), "-ann ANN, +bob ANN, -bob LOCAL, +ann LOCAL", 0),
        (statement("Allow s3:* !b/${ldap:username}/*"), "-ann ANN, +bob ANN, -bob LOCAL, +ann LOCAL", 0),
        (statement("Allow s3:* b/${ldap:user}/*,b/${aws:username}/*"), "+UID=ann ANN, +ann ANN, -ldap-1 ANN, +bob LOCAL", 1),
        (statement("Deny s3:* b/${ldap:user}/*"), "+bob ANN, -bob LOCAL", 1),
        (in_group("Allow s3:* *", "StringEquals"), "+x ANN, -x ldap:user=a ldap:groups=cn=other, -x ldap:user=a, -x LOCAL", 1),
        (in_group("Deny s3:* *", "StringEquals"), "-x ANN, +x ldap:user=a ldap:groups=cn=other", 1),
        (in_group("Allow s3:* *", "StringNotEquals"), "-x ANN, +x ldap:user=a ldap:groups=cn=other, +x ldap:user=a", 1),
        (in_group("Allow s3:* *", "ForAllValues:StringEquals"), "-x ANN, +x ldap:user=a ldap:groups=cn=staff", 1),
        (in_group("Deny s3:* *", "StringLike"), "-x ANN, -x ldap:user=a", 1),
        (when("Deny s3:* *", "StringEquals", "ldap:user", r"uid=j\c3\b6"), "-x ldap:user=uid=jö", 1),
        (when("Deny s3:* *", "StringEquals", "ldap:username", "ann"), "-x ANN, +x LOCAL, -x aws:username=ann", 0),
    ];
    for (statement, requests, omissions) in cases {
        let requests = requests.split(", ").map(|request| {
            let (folder, who) = request[1..].split_once(' ').unwrap();
            let who = who.replace("ANN", ANN).replace("LOCAL", LOCAL);
            format!("{}GetObject b/{folder}/k {who}", &request[..1])
        });
        let requests = Vec::from_iter(requests).join(", ");
        assert_eq!(check(statement, &requests), omissions, "{requests}");
    }
}

#[test]
fn two_tests_of_the_name_never_become_one() {
    let mut twice = when("Allow s3:* *", "StringEquals", "aws:username", "bob");
    twice["Condition"]["StringEquals"]["ldap:username"] = json!(["ann"]);
    let requests = "-GetObject b/k ldap:user=a ldap:username=ann, -GetObject b/k aws:username=ann";
    assert_eq!(check(twice, requests), 1);
}

#[test]
fn a_buckets_policy_gets_none_of_the_directorys_keys() {
    let mut written = when(
        "Deny s3:GetObject b/${ldap:username}/*",
        "StringEquals",
        "ldap:groups",
        "cn=staff",
    );
    written["Principal"] = json!("*");
    let policy = json!({"Statement": written});
    let text = Translation::new(
        &policy,
        Holder::Bucket,
        Reading::default(),
        "p",
        &mut Vec::new(),
    )
    .document();
    assert!(
        text.contains("Deny") && Policy::parse(&text, "b").is_ok(),
        "{text}"
    );
}

#[test]
fn the_source_of_a_copy_has_no_tags() {
    let requests = "+GetObject b/k s3:ExistingObjectTag/a=1, -GetObject b/k s3:ExistingObjectTag/a=2, \
        -GetObject b/k s3:ExistingObjectTag/a=1 s3:x-amz-copy-source=b/k";
    for (written, operator) in [
        ("Allow s3:GetObject b/*", "StringEquals"),
        ("Deny s3:GetObject b/*", "StringNotEquals"),
    ] {
        check(
            when(written, operator, "s3:ExistingObjectTag/a", "1"),
            requests,
        );
    }
}

#[test]
fn a_condition_on_a_copys_source_admits_no_further_versions() {
    let (key, copy) = (
        "s3:x-amz-copy-source",
        "PutObject b/k s3:x-amz-copy-source=b/a",
    );
    for (written, operator) in [
        ("Allow s3:PutObject b/*", "StringLike"),
        ("Deny s3:PutObject b/*", "StringNotLike"),
    ] {
        assert_eq!(
            check(when(written, operator, key, "b/*"), &format!("+{copy}")),
            0
        );
        assert_eq!(
            check(when(written, operator, key, "b/a"), &format!("-{copy}")),
            1
        );
    }
}
