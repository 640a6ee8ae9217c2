//! Plans, without a store.

use super::{in_words, parse, pruning};
use crate::error::remark;
use crate::item::{Item, Kind};
use crate::read::{principal_key, principal_of};
use crate::{Plan, PlanOptions, Snapshot, plan};
use ringfort_admin_api::rights::Right;

const ALLOW: &str = "{Statement: {Effect: Allow, Action: 's3:*', Resource: '*'}}";
const HOOK: &str =
    "targets: {hook: {url: 'http://one/', token: the-token, format: aws, accounts: [root]}}";

pub(super) fn plan_for(store: &str, file: &str, options: &PlanOptions) -> Plan {
    let snapshot = Snapshot {
        setup: parse(store).setup,
        occupied: ["full".to_owned()].into(),
        ..Snapshot::default()
    };
    plan(&snapshot, &parse(file).setup, options)
}

fn changes(store: &str, file: &str, options: &PlanOptions) -> Vec<String> {
    let plan = plan_for(store, file, options);
    assert_eq!(plan.mistakes, []);
    in_words(&plan.report())
}

#[track_caller]
fn refuses(store: &str, file: &str, options: &PlanOptions, expected: &str) {
    let report = plan_for(store, file, options).report();
    assert!(report.changes.is_empty());
    let mistakes = report.mistakes;
    assert!(
        mistakes.iter().any(|it| it.message.contains(expected)),
        "{mistakes:?}"
    );
}

#[test]
fn what_a_file_leaves_out_goes_only_with_prune() {
    let store =
        "users: {ann: {tags: {a: b}, keys: {ann-key: {secret: 12345678, active: false}}}, bob: {}}";
    let file = "users: {ann: {keys: {ann-key: {}}}}";
    assert_eq!(changes(store, file, &PlanOptions::default()), [""; 0]);
    assert_eq!(
        changes(store, file, &pruning()),
        [
            "update user ann: tags",
            "remove user bob:",
            "update key ann-key of the user ann: active"
        ]
    );
}

#[test]
fn prune_keeps_a_bucket_with_contents_and_what_it_needs() {
    let rules = "[{QueueArn: 'arn:aws:sqs:::hook', Events: 's3:ObjectCreated:*'}]";
    let store = format!("{HOOK}\nbuckets: {{empty: , full: {{notifications: {rules}}}}}");
    assert_eq!(changes(&store, "{}", &pruning()), ["remove bucket empty:"]);
}

#[test]
fn nobody_is_locked_out() {
    let store = format!(
        "keys: {{root-key: {{role: admin, secret: 12345678}}}}
accounts:
  ringfort:operators:
    policies: {{all: {{document: {ALLOW}}}}}
    users:
      me: {{policies: [all], keys: {{my-key: {{secret: 12345678}}}}}}
      you: {{keys: {{your-key: {{secret: 12345678}}}}}}"
    );
    let (me, none) = (
        PlanOptions {
            own_key: Some("my-key".to_owned()),
            ..pruning()
        },
        "accounts: {'ringfort:operators': {}}",
    );
    assert_eq!(changes(&store, "{}", &pruning()), [""; 0]);
    assert_eq!(changes(&store, none, &pruning()), [""; 0]);
    let removed = changes(&store, none, &me);
    assert!(
        removed.len() == 2 && removed.iter().all(|it| it.contains("you")),
        "{removed:?}"
    );
    let detached = "accounts: {'ringfort:operators': {users: {me: {policies: []}}}}";
    refuses(&store, detached, &me, "your own access");
    refuses(
        &store,
        "keys: {root-key: {active: false}}",
        &PlanOptions::default(),
        "last",
    );
    let replaced = changes(
        &store,
        "keys: {new-key: {role: admin, secret: 12345678}}",
        &pruning(),
    );
    assert_eq!(
        replaced,
        ["create key new-key: role secret", "remove key root-key:"]
    );
}

#[test]
fn the_first_key_does_not_take_away_its_own_rights() {
    let other = "other-key: {role: admin, secret: 12345678}";
    let store = format!("keys: {{first-key: {{role: admin, secret: 12345678}}, {other}}}");
    let first = PlanOptions {
        own_key: Some("first-key".to_owned()),
        ..pruning()
    };
    let without = format!("keys: {{{other}}}");
    assert_eq!(changes(&store, &without, &first), [""; 0]);
    let same = "keys: {first-key: {role: admin}, other-key: {role: admin}}";
    assert_eq!(changes(&store, same, &first), [""; 0]);
    let rotated = format!("keys: {{first-key: {{role: admin, secret: 87654321}}, {other}}}");
    assert_eq!(
        changes(&store, &rotated, &first),
        ["update key first-key: secret"]
    );
    let marked = store.replacen("role: admin", "role: admin, operator: true", 1);
    let dismissed = "keys: {first-key: {role: admin, operator: false}}";
    refuses(&marked, dismissed, &first, "your own access");
}

#[test]
fn only_an_operator_gives_a_secret_rights_over_the_cluster() {
    let store = "keys: {first: {role: admin, operator: true, secret: 12345678}, other: {role: admin, secret: 12345678}}";
    let operator = PlanOptions {
        appoints_operators: true,
        ..PlanOptions::default()
    };
    let (manager, rotated) = (PlanOptions::default(), "keys: {first: {secret: 87654321}}");
    assert_eq!(
        changes(store, rotated, &operator),
        ["update key first: secret"]
    );
    assert_eq!(
        changes(store, rotated, &manager),
        ["update key first: operator secret"]
    );
    for id in ["first", "other"] {
        let file = format!("keys: {{{id}: {{operator: true, secret: 87654321}}}}");
        assert!(
            plan_for(store, &file, &manager)
                .rights()
                .contains(&Right::ManageOperators)
        );
    }
    refuses(
        store,
        "keys: {other: {operator: true}}",
        &operator,
        "give its `secret`",
    );
    for file in [
        "keys: {other: {role: admin}}",
        "keys: {first: {role: admin}, other: {role: admin}}",
    ] {
        assert_eq!(changes(store, file, &pruning()), [""; 0]);
    }
}

#[test]
fn a_stored_secret_goes_to_no_new_address() {
    let usual = PlanOptions::default();
    assert_eq!(changes(HOOK, "targets: {hook: {}}", &usual), [""; 0]);
    let plan = plan_for(HOOK, "targets: {hook: {url: 'http://two/'}}", &usual);
    assert_eq!(plan.mistakes, []);
    assert!(!plan.changes[0].goal.contains_key("token"));
    assert!(!format!("{:?}", plan.report()).contains("the-token"));
}

#[test]
fn what_cannot_be_is_refused() {
    let store = format!(
        "policies: {{p: {{document: {ALLOW}}}}}
users: {{ann: }}
buckets: {{locked: {{versioning: enabled, object_lock: true}}}}
accounts: {{acme: {{buckets: {{theirs: }}}}}}"
    );
    let wildcard = "{QueueArn: 'arn:minio:sqs::hook:webhook', Events: 's3:ObjectCreated:*', Filter: {Key: {FilterRules: {Name: suffix, Value: '*.jpg'}}}}";
    let principal = "{Effect: Allow, Action: 's3:*', Resource: 'arn:aws:s3:::new/*', Principal: {AWS: 'arn:aws:iam::root:user/bob'}}";
    #[rustfmt::skip]
    let cases = [
        ("users: {bob: {policies: [q]}}".to_owned(), "no policy q"),
        ("users: {bob: {policies: [readwrite]}}".into(), "use AmazonS3FullAccess"),
        ("users: {bob: {groups: [g]}}".into(), "no group g"),
        ("users: {Ann: }".into(), "the store has the user ann"),
        ("users: {bob: {keys: {bob-key: }}}".into(), "`secret`"),
        ("keys: {ann: {role: admin, secret: 12345678}}".into(), "policies would take"),
        ("keys: {key: {role: admin, secret: 12345678, buckets: [theirs]}}".into(), "account acme"),
        ("buckets: {theirs: }".into(), "account acme"),
        ("buckets: {locked: {object_lock: false}}".into(), "cannot be turned off"),
        ("buckets: {locked: {versioning: suspended}}".into(), "object lock needs"),
        ("buckets: {locked: {shards: 4}}".into(), "cannot change"),
        ("buckets: {new: {encryption: 'aws:kms:k'}}".into(), "no KMS key k"),
        ("buckets: {new: {replication: far/copy}}".into(), "no remote far"),
        (format!("{HOOK}\nbuckets: {{new: {{notifications: [{wildcard}]}}}}"), "format: minio"),
        ("buckets: {new: {acl: public-read}}".into(), "ownership"),
        ("buckets: {new: {policy: public, public_access_block: {BlockPublicPolicy: true}}}".into(), "refuses"),
        (format!("buckets: {{new: {{policy: {{Statement: {principal}}}}}}}"), "bob"),
    ];
    for (file, expected) in cases {
        refuses(&store, &file, &PlanOptions::default(), expected);
    }
    refuses(
        &store,
        "users: {ann: {policies: [p]}}",
        &pruning(),
        "would remove",
    );
}

#[test]
fn a_plan_needs_the_rights_of_its_single_changes() {
    use Right::{ManageAccounts, ManageKms, ManageOperators, ManageTargets, SetLimits};
    let store = "buckets: {one: {ownership: BucketOwnerEnforced}}";
    for (file, rights) in [
        (store, &[][..]),
        ("buckets: {one: {quota: {objects: 1}}}", &[SetLimits]),
        (
            "buckets: {two: {quota: {objects: 1}}}",
            &[ManageAccounts, SetLimits],
        ),
        (
            "accounts: {'ringfort:operators': {users: {eve: }}}",
            &[ManageAccounts, ManageOperators],
        ),
        ("kms_keys: [k]", &[ManageKms]),
        (HOOK, &[ManageTargets]),
    ] {
        assert_eq!(
            plan_for(store, file, &PlanOptions::default()).rights(),
            rights,
            "{file}"
        );
    }
    assert_eq!(parse(HOOK).setup.rights_to_compare(), [ManageTargets]);
    assert_eq!(
        parse("targets: {hook: {url: 'http://one/'}}")
            .setup
            .rights_to_compare(),
        []
    );
}

#[test]
fn new_inline_policies_do_not_enable_a_disabled_user() {
    let denial = ALLOW.replace("Allow", "Deny");
    let store = format!("users: {{ann: {{inline_policies: {{minio-disabled: {denial}}}}}}}");
    let file = "users: {ann: {inline_policies: {}}}";
    assert_eq!(changes(&store, file, &PlanOptions::default()), [""; 0]);
    assert_eq!(
        changes(&store, file, &pruning()),
        ["update user ann: inline_policies"]
    );
}

#[test]
fn a_retry_repeats_only_what_has_failed() {
    let file = format!(
        "{HOOK}\nkeys: {{revoked: {{role: admin, secret: 12345678}}}}\nbuckets: {{one: {{policy: download, tags: {{a: b}}}}, gone: {{tags: {{a: b}}}}}}"
    );
    let mut plan = plan_for("buckets: {one: }", &file, &PlanOptions::default());
    plan.keep_only(&[
        remark(&["targets", "hook"], "down"),
        remark(&["accounts", "root", "buckets", "one", "tags"], "refused"),
        remark(&["accounts", "root", "buckets", "gone", "tags"], "refused"),
    ]);
    let left = in_words(&plan.report());
    assert!(left[0].starts_with("create target hook"), "{left:?}");
    assert_eq!(left[1..], ["update bucket one: tags"]);
}

#[test]
fn new_policies_keep_the_denials_of_an_import_but_not_its_rights() {
    let (denial, usual) = (ALLOW.replace("Allow", "Deny"), PlanOptions::default());
    let store = format!(
        "policies: {{minio-other-buckets: {{document: {denial}}}}}
users:
  ann: {{policies: [minio-other-buckets], inline_policies: {{minio: {denial}}}}}
  bob: {{inline_policies: {{minio: {ALLOW}}}}}"
    );
    let file = "users: {ann: {policies: [], inline_policies: {}}, bob: {inline_policies: {}}}";
    assert_eq!(
        changes(&store, file, &usual),
        ["update user bob: inline_policies"]
    );
    let pruned = changes(&store, file, &pruning());
    assert!(
        pruned.contains(&"update user ann: inline_policies policies".to_owned()),
        "{pruned:?}"
    );
}

#[test]
fn a_retry_for_a_user_repeats_only_the_policies_that_wait_for_it() {
    let policy = "{Statement: {Effect: Allow, Action: 's3:*', Resource: 'arn:aws:s3:::one/*', Principal: {AWS: 'arn:aws:iam::root:user/bob'}}}";
    let bob = Item::new(Kind::User, "root", "bob");
    let unbound = principal_key(&principal_of(&bob).unwrap());
    let stored = format!("{{policy: {policy}, ownership: BucketOwnerEnforced}}");
    let snapshot = Snapshot {
        setup: parse(&format!("buckets: {{one: {stored}}}")).setup,
        stale: [(Item::new(Kind::Bucket, "root", "one"), [unbound].into())].into(),
        ..Snapshot::default()
    };
    let file = format!(
        "users: {{bob: }}\nkeys: {{revoked: {{role: admin, secret: 12345678}}}}\nbuckets: {{one: {stored}}}"
    );
    let mut plan = plan(&snapshot, &parse(&file).setup, &PlanOptions::default());
    assert_eq!(plan.mistakes, []);
    plan.keep_only(&[bob.locate(remark(&[], "refused"))]);
    let mut left = in_words(&plan.report());
    left.sort();
    assert_eq!(left, ["create user bob:", "update bucket one: policy"]);
}

#[test]
fn a_limit_or_a_bucket_creates_no_account() {
    let options = PlanOptions::default();
    let store = "accounts: {data: {users: {ann: {}}}, keyless: {buckets: {left: {}}}}";
    for item in [
        "quota: {objects: 5}",
        "rate_limit: {requests: 5}",
        "buckets: {photos: {}}",
    ] {
        let file = |account: &str| format!("accounts: {{{account}: {{{item}}}}}");
        refuses(store, &file("dtaa"), &options, "there is no account dtaa");
        for account in ["data", "keyless", "root"] {
            assert_eq!(changes(store, &file(account), &options).len(), 1);
        }
        let with_user = format!("accounts: {{new: {{users: {{bob: {{}}}}, {item}}}}}");
        assert_eq!(changes(store, &with_user, &options).len(), 2);
        // A file that an earlier release has applied must not stop the next start.
        assert_eq!(
            plan_for(&file("dtaa"), &file("dtaa"), &options).mistakes,
            []
        );
    }
    let no_limit = "accounts: {dtaa: {quota: {}, rate_limit: {}}}";
    assert!(changes(store, no_limit, &options).is_empty());
}
