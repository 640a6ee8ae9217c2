#![allow(clippy::unwrap_used, reason = "test code")]

use crate::{Message, SigningKey, Target, TargetConfig, WebhookConfig};
use bytes::Bytes;
use http::{Request, Response};
use ringfort_http_client::{HttpClient, Limits, ResponseFuture};
use std::sync::Arc;

/// Answers each request with the status that its body names, and never if that is 0.
struct Receiver;

impl HttpClient for Receiver {
    fn send(&self, request: Request<Bytes>, _: Limits) -> ResponseFuture<'_> {
        let status: u16 = str::from_utf8(request.body()).unwrap().parse().unwrap();
        Box::pin(async move {
            if status == 0 {
                std::future::pending::<()>().await;
            }
            Ok(Response::builder().status(status).body("".into()).unwrap())
        })
    }
}

/// Sends one round of messages that ask for these statuses. Returns the error of each.
async fn round(statuses: &[u16]) -> Vec<Option<String>> {
    let config = TargetConfig::Webhook(WebhookConfig {
        url: "http://receiver.invalid/secret-path".parse().unwrap(),
        signing_key: SigningKey::parse("sixteen bytes or more").unwrap(),
        authorization: None,
    });
    let target = Target::new(config, Arc::new(Receiver));
    let message = |status: &u16| Message {
        id: "id".to_owned(),
        body: status.to_string().into(),
        ..Message::default()
    };
    let messages: Vec<_> = statuses.iter().map(message).collect();
    let outcomes = target.send_round(&messages, 0).await.into_iter();
    outcomes.map(|it| Some(it.err()?.to_string())).collect()
}

#[tokio::test]
async fn each_message_has_its_own_outcome() {
    let why = "the webhook answered 503 Service Unavailable".to_owned();
    assert_eq!(round(&[200, 503, 204]).await, [None, Some(why), None]);
    assert!(round(&[307]).await[0].is_some());
}

#[tokio::test(start_paused = true)]
async fn a_silent_target_times_out() {
    let why = "the target did not answer within 10 s".to_owned();
    assert_eq!(round(&[0]).await, [Some(why)]);
}

/// The example of the Standard Webhooks libraries.
#[test]
fn signatures_follow_standard_webhooks() {
    let key = SigningKey::parse("whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw").unwrap();
    let message = Message {
        id: "msg_p5jXN8AQM9LWM0D4loKWxJek".to_owned(),
        body: r#"{"test": 2432232314}"#.into(),
        ..Message::default()
    };
    assert_eq!(
        key.sign(&message, 1_614_265_330),
        "v1,g0hM9SsE+OTPJTGt/tmIKtSyZlE3uFJELVlNIOLJ1OE="
    );
    assert!(SigningKey::parse("short").is_err());
    assert!(SigningKey::parse("whsec_not base64, but long enough").is_err());
}
