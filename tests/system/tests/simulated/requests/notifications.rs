//! Event notifications, from a bucket's rules to webhooks.

use super::client::{Client, Request, as_root, element, elements, request};
use bytes::Bytes;
use parking_lot::Mutex;
use ringfort_admin_api::target::{AddTarget, MessageFormat, TargetDefinition, TargetInfo};
use ringfort_catalog::DefinitionError;
use ringfort_catalog::Role;
use ringfort_http_client::{HttpClient, Limits, ResponseFuture};
use ringfort_notify::WebhookClient;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

const CREATED: &str = "<Event>s3:ObjectCreated:*</Event>";

#[derive(Clone, Copy, Default)]
enum Behaviour {
    #[default]
    Accepts,
    Refuses,
    RefusesEvery(usize),
    RefusesKey(&'static str),
    NeverAnswers,
}

#[derive(Default)]
struct Webhook {
    behaviour: Behaviour,
    requests: usize,
    accepted: Vec<Value>,
}

/// Webhooks by their host, which is the name of their target.
#[derive(Default)]
struct Webhooks(Mutex<BTreeMap<String, Webhook>>);

impl HttpClient for Webhooks {
    fn send(&self, request: http::Request<Bytes>, _: Limits) -> ResponseFuture<'_> {
        let message: Value = serde_json::from_slice(request.body()).unwrap();
        let mut all = self.0.lock();
        let webhook = all
            .entry(request.uri().host().unwrap().to_owned())
            .or_default();
        webhook.requests += 1;
        let accepts = match webhook.behaviour {
            Behaviour::Accepts => true,
            Behaviour::Refuses => false,
            Behaviour::RefusesEvery(count) => !webhook.requests.is_multiple_of(count),
            Behaviour::RefusesKey(key) => message["Records"][0]["s3"]["object"]["key"] != key,
            Behaviour::NeverAnswers => return Box::pin(std::future::pending()),
        };
        webhook.accepted.extend(accepts.then_some(message));
        let response = http::Response::builder().status(if accepts { 200 } else { 500 });
        Box::pin(std::future::ready(Ok(response.body(Bytes::new()).unwrap())))
    }
}

impl Webhooks {
    fn behave(&self, name: &str, behaviour: Behaviour) {
        self.0.lock().entry(name.to_owned()).or_default().behaviour = behaviour;
    }

    fn accepted(&self, name: &str) -> Vec<Value> {
        self.0.lock()[name].accepted.clone()
    }

    /// The key and the size of each accepted event, with repetitions.
    fn events(&self, name: &str) -> Vec<(String, u64)> {
        let event = |message: &Value| {
            let object = &message["Records"][0]["s3"]["object"];
            Some((object["key"].as_str()?.to_owned(), object["size"].as_u64()?))
        };
        self.accepted(name).iter().filter_map(event).collect()
    }

    /// Waits for this many different events, and returns them in the order of their first arrival.
    async fn wait_for(&self, name: &str, count: usize) -> Vec<(String, u64)> {
        for _ in 0..300 {
            let (mut events, mut seen) = (self.events(name), BTreeSet::new());
            events.retain(|event| seen.insert(event.clone()));
            if events.len() >= count {
                return events;
            }
            pass_seconds(1).await;
        }
        panic!("{name} has only {:?}", self.events(name));
    }
}

async fn pass_seconds(seconds: u64) {
    tokio::time::sleep(Duration::from_secs(seconds)).await;
}

/// The bucket `bucket` and the target `hook` exist, but no rule.
fn with_webhooks(test: impl AsyncFnOnce(Client, Arc<Webhooks>) + Send + 'static) {
    as_root(async move |root| {
        let webhooks = Arc::new(Webhooks::default());
        let client = WebhookClient(Some(webhooks.clone()));
        root.reconfigure(|config| config.webhook_client = client.clone())
            .await;
        root.must(request("PUT /bucket")).await;
        offer(&root, "hook", "root").await.unwrap();
        Box::pin(test(root, webhooks)).await;
    });
}

async fn offer(root: &Client, name: &str, account: &str) -> Result<(), DefinitionError> {
    offer_in(root, name, account, None).await
}

async fn offer_in(
    root: &Client,
    name: &str,
    account: &str,
    format: Option<MessageFormat>,
) -> Result<(), DefinitionError> {
    let request = AddTarget {
        definition: TargetDefinition {
            url: format!("http://{name}/"),
            format,
            ..TargetDefinition::default()
        },
        accounts: vec![account.to_owned()],
        replace: true,
        ..AddTarget::default()
    };
    root.gateway().notifier().add(name, request).await.map(drop)
}

async fn targets(root: &Client) -> Vec<TargetInfo> {
    let gateway = root.gateway();
    gateway
        .notifier()
        .list(gateway.objects().feeds())
        .await
        .unwrap()
}

/// Each rule is a target's name or ARN, and the rest of its element.
fn set_rules(bucket: &str, rules: &[(&str, &str)]) -> Request {
    let rules = rules.iter().map(|(target, rest)| {
        let partition = if target.starts_with("arn:") {
            ""
        } else {
            "arn:aws:sqs:::"
        };
        format!("<QueueConfiguration><Queue>{partition}{target}</Queue>{rest}</QueueConfiguration>")
    });
    let rules: String = rules.collect();
    request(&format!("PUT /{bucket}?notification")).body(&format!(
        "<NotificationConfiguration>{rules}</NotificationConfiguration>"
    ))
}

async fn put(client: &Client, key: &str, size: usize) {
    let line = format!("PUT /bucket/{key}");
    client.must(request(&line).body(&"x".repeat(size))).await;
}

#[test]
fn rules_select_events_by_name_and_key() {
    with_webhooks(async |root, webhooks| {
        put(&root, "in/before", 1).await;
        let filter = "<Filter><S3Key><FilterRule><Name>prefix</Name><Value>in/</Value></FilterRule></S3Key></Filter>";
        let created = format!("<Id>new</Id>{CREATED}{filter}");
        let removed = "<Id>gone</Id><Event>s3:ObjectRemoved:*</Event>";
        let tagged = "<Event>s3:ObjectTagging:*</Event>";
        offer(&root, "other", "root").await.unwrap();
        let rules = [
            ("other", tagged),
            ("hook", created.as_str()),
            ("hook", removed),
        ];
        root.must(set_rules("bucket", &rules)).await;
        let other_gateway = root.through(1);
        put(&other_gateway, "out/a", 1).await;
        put(&other_gateway, "in/a", 1).await;
        let tags = "<Tagging><TagSet><Tag><Key>a</Key><Value>b</Value></Tag></TagSet></Tagging>";
        root.must(request("PUT /bucket/in/a?tagging").body(tags))
            .await;
        root.must(request("DELETE /bucket/in/a")).await;
        pass_seconds(30).await;
        let accepted = webhooks.accepted("hook");
        assert_eq!(accepted[1]["Event"], "s3:TestEvent");
        assert_eq!(accepted[1]["Bucket"], "bucket");
        let summary = |message: &Value| {
            let (record, s3) = (&message["Records"][0], &message["Records"][0]["s3"]);
            format!(
                "{} {} {}",
                s3["configurationId"], record["eventName"], s3["object"]["key"]
            )
        };
        assert_eq!(
            Vec::from_iter(accepted[2..].iter().map(summary)),
            [
                r#""new" "ObjectCreated:Put" "in/a""#,
                r#""gone" "ObjectRemoved:Delete" "in/a""#
            ]
        );
        assert_eq!(
            webhooks.accepted("other")[2]["Records"][0]["eventName"],
            "ObjectTagging:Put"
        );
    });
}

#[test]
fn a_target_that_often_fails_gets_everything_in_order() {
    with_webhooks(async |root, webhooks| {
        root.must(set_rules("bucket", &[("hook", CREATED)])).await;
        webhooks.behave("hook", Behaviour::Refuses);
        for size in 1..=20 {
            for key in ["a", "b"] {
                put(&root.through(size % 2), key, size).await;
            }
        }
        webhooks.behave("hook", Behaviour::RefusesEvery(7));
        let events = webhooks.wait_for("hook", 40).await;
        for key in ["a", "b"] {
            let sizes = events.iter().filter(|it| it.0 == key).map(|it| it.1);
            assert_eq!(Vec::from_iter(sizes), Vec::from_iter(1..=20), "{key}");
        }
    });
}

#[test]
fn a_refused_event_does_not_repeat_its_neighbours() {
    with_webhooks(async |root, webhooks| {
        root.must(set_rules("bucket", &[("hook", CREATED)])).await;
        webhooks.behave("hook", Behaviour::Refuses);
        for key in ["a", "b", "c", "d", "e"] {
            put(&root, key, 1).await;
        }
        webhooks.behave("hook", Behaviour::RefusesKey("c"));
        pass_seconds(40).await;
        let early = webhooks.events("hook");
        pass_seconds(40).await;
        assert_eq!(webhooks.events("hook"), early);
        webhooks.behave("hook", Behaviour::Accepts);
        webhooks.wait_for("hook", 5).await;
    });
}

#[test]
fn a_silent_target_delays_no_other_and_misses_nothing() {
    with_webhooks(async |root, webhooks| {
        offer(&root, "silent", "root").await.unwrap();
        root.must(set_rules(
            "bucket",
            &[("hook", CREATED), ("silent", CREATED)],
        ))
        .await;
        webhooks.behave("silent", Behaviour::NeverAnswers);
        for size in 1..=5 {
            put(&root, "key", size).await;
        }
        webhooks.wait_for("hook", 5).await;
        pass_seconds(60).await;
        let [hook, silent] = &targets(&root).await[..] else {
            panic!("there are two targets");
        };
        assert!(
            hook.last_error.is_none() && hook.lag_ms < 60_000,
            "{hook:?}"
        );
        assert!(
            silent.last_error.is_some() && silent.lag_ms >= 60_000,
            "{silent:?}"
        );

        root.reconfigure(|_| {}).await;
        webhooks.behave("silent", Behaviour::Accepts);
        assert_eq!(
            webhooks.wait_for("silent", 5).await,
            webhooks.wait_for("hook", 5).await
        );
        pass_seconds(10).await;
        assert_eq!(targets(&root).await[1].last_error, None);
    });
}

#[test]
fn a_bucket_reaches_only_the_targets_that_are_offered_to_its_account() {
    with_webhooks(async |root, webhooks| {
        let tenant = root.with_key("tenant", Role::Admin).await;
        tenant.must(request("PUT /theirs")).await;
        let mut messages = BTreeSet::new();
        for (target, skips) in [("hook", "false"), ("hook", "true"), ("unknown", "true")] {
            let rules = set_rules("theirs", &[(target, CREATED)]);
            let answer = tenant
                .send(rules.header("x-amz-skip-destination-validation", skips))
                .await;
            assert_eq!(elements(&answer, "Code"), ["InvalidArgument"]);
            messages.insert(element(&answer, "Message"));
        }
        assert_eq!((messages.len(), webhooks.accepted("hook").len()), (1, 1));

        root.must(set_rules("bucket", &[("hook", CREATED)])).await;
        put(&root, "offered", 1).await;
        webhooks.wait_for("hook", 1).await;
        offer(&root, "hook", "tenant").await.unwrap();
        put(&root, "withdrawn", 1).await;
        pass_seconds(30).await;
        assert_eq!(webhooks.events("hook").len(), 1);
        let error = targets(&root).await.remove(0).last_error.unwrap();
        assert!(error.contains("not offered"), "{error}");
        offer(&root, "hook", "root").await.unwrap();
        webhooks.wait_for("hook", 2).await;
    });
}

#[test]
fn nothing_is_stored_if_the_test_event_fails() {
    with_webhooks(async |root, webhooks| {
        webhooks.behave("down", Behaviour::Refuses);
        assert!(matches!(
            offer(&root, "down", "root").await,
            Err(DefinitionError::ProbeFailed(_))
        ));
        assert_eq!(targets(&root).await.len(), 1);

        webhooks.behave("hook", Behaviour::Refuses);
        let rules = set_rules("bucket", &[("hook", CREATED)]);
        let stored = async || {
            elements(
                &root.must(request("GET /bucket?notification")).await,
                "Queue",
            )
        };
        assert_eq!(root.status(rules.clone()).await, 400);
        assert!(stored().await.is_empty());
        root.must(
            rules
                .clone()
                .header("x-amz-skip-destination-validation", "true"),
        )
        .await;
        assert_eq!(stored().await, ["arn:aws:sqs:::hook"]);
        // Rules that stay as they are need no test.
        root.must(rules).await;
    });
}

#[test]
fn the_events_of_a_removed_bucket_still_arrive() {
    with_webhooks(async |root, webhooks| {
        root.must(set_rules("bucket", &[("hook", CREATED)])).await;
        webhooks.behave("hook", Behaviour::Refuses);
        put(&root, "key", 1).await;
        root.must(request("DELETE /bucket/key")).await;
        root.must(request("DELETE /bucket")).await;
        webhooks.behave("hook", Behaviour::Accepts);
        webhooks.wait_for("hook", 1).await;
    });
}

#[test]
fn a_refusal_costs_one_more_request() {
    with_webhooks(async |root, webhooks| {
        root.must(set_rules("bucket", &[("hook", CREATED)])).await;
        webhooks.behave("hook", Behaviour::Refuses);
        for key in 0..40 {
            put(&root, &key.to_string(), 1).await;
        }
        webhooks.behave("hook", Behaviour::RefusesEvery(4));
        webhooks.wait_for("hook", 40).await;
        assert_eq!(webhooks.events("hook").len(), 40);
    });
}

#[test]
fn only_the_named_event_is_skipped() {
    with_webhooks(async |root, webhooks| {
        root.must(set_rules("bucket", &[("hook", CREATED)])).await;
        webhooks.behave("hook", Behaviour::RefusesKey("bad"));
        for (key, size) in [("a", 1), ("bad", 1), ("bad", 2), ("z", 1)] {
            put(&root, key, size).await;
        }
        let feeds = root.gateway().objects().feeds().clone();
        let stuck = async || {
            pass_seconds(30).await;
            targets(&root).await.remove(0).buckets.remove(0).stuck_event
        };
        let first = stuck().await.unwrap();
        assert_eq!(first.key, "bad");
        assert_eq!(feeds.skip("notify/hook", "other").await, Ok(None));
        assert!(
            feeds
                .skip("notify/hook", &first.id)
                .await
                .unwrap()
                .is_some()
        );
        assert_ne!(stuck().await.unwrap().id, first.id);
        assert_eq!(feeds.skip("notify/hook", &first.id).await, Ok(None));

        root.reconfigure(|_| {}).await;
        webhooks.behave("hook", Behaviour::Accepts);
        assert_eq!(stuck().await, None);
        let expected = [("a", 1), ("bad", 2), ("z", 1)].map(|(key, size)| (key.to_owned(), size));
        assert_eq!(
            BTreeSet::from_iter(webhooks.events("hook")),
            expected.into()
        );
    });
}

#[test]
fn a_new_bucket_waits_for_the_events_of_its_predecessor() {
    with_webhooks(async |root, webhooks| {
        let rules = set_rules("bucket", &[("hook", CREATED)]);
        root.must(rules.clone()).await;
        webhooks.behave("hook", Behaviour::RefusesKey("bad"));
        put(&root, "bad", 1).await;
        root.must(request("DELETE /bucket/bad")).await;
        root.must(request("DELETE /bucket")).await;
        root.must(request("PUT /bucket")).await;
        root.must(rules).await;
        put(&root, "new", 2).await;
        pass_seconds(30).await;
        webhooks.behave("hook", Behaviour::Accepts);
        let events = webhooks.wait_for("hook", 2).await;
        assert_eq!(Vec::from_iter(events.iter().map(|it| it.1)), [1, 2]);
    });
}

#[test]
fn a_target_keeps_its_format_until_an_operator_names_another() {
    with_webhooks(async |root, webhooks| {
        let arn = "arn:minio:sqs::hook:webhook";
        let filter = "<Filter><S3Key><FilterRule><Name>suffix</Name><Value>*y</Value></FilterRule></S3Key></Filter>";
        let wildcard = set_rules("bucket", &[(arn, &format!("{CREATED}{filter}"))]);
        root.must(set_rules("bucket", &[(arn, CREATED)])).await;
        assert_eq!(
            webhooks.accepted("hook").len(),
            1,
            "only the operator's test"
        );
        for (size, format, name, status) in [
            (1, Some(MessageFormat::Aws), "ObjectCreated:Put", 400),
            (2, None, "ObjectCreated:Put", 400),
            (3, Some(MessageFormat::Auto), "s3:ObjectCreated:Put", 200),
        ] {
            offer_in(&root, "hook", "root", format).await.unwrap();
            assert_eq!(root.status(wildcard.clone()).await, status);
            put(&root, "key", size).await;
            webhooks.wait_for("hook", size).await;
            let message = webhooks.accepted("hook").pop().unwrap();
            assert_eq!(message["Records"][0]["eventName"], name);
        }
    });
}
