#![allow(clippy::unwrap_used, reason = "test code")]

use crate::{Message, SigningKey, Target, TargetConfig, WebhookConfig};
use bytes::Bytes;
use http::{Request, Response};
use parking_lot::Mutex;
use ringfort_http_client::{HttpClient, Limits, ResponseFuture};
use std::sync::Arc;

/// Answers each request with the status that its body names, and never if that is 0.
#[derive(Default)]
struct Receiver(Mutex<Vec<Request<Bytes>>>);

impl HttpClient for Receiver {
    fn send(&self, request: Request<Bytes>, _: Limits) -> ResponseFuture<'_> {
        let status: u16 = str::from_utf8(request.body()).unwrap().parse().unwrap();
        self.0.lock().push(request);
        Box::pin(async move {
            if status == 0 {
                std::future::pending::<()>().await;
            }
            Ok(Response::builder().status(status).body("".into()).unwrap())
        })
    }
}

/// Sends one round of (key, status). Returns its outcome, and how many requests were made.
async fn round(messages: &[(&str, u16)]) -> (Result<usize, (usize, String)>, usize) {
    let config = TargetConfig::Webhook(WebhookConfig {
        url: "http://receiver.invalid/secret-path".parse().unwrap(),
        signing_key: SigningKey::parse("sixteen bytes or more").unwrap(),
        authorization: None,
    });
    let receiver = Arc::new(Receiver::default());
    let target = Target::new(config, receiver.clone());
    let message = |(key, status): &(&str, u16)| Message {
        id: "id".to_owned(),
        key: (*key).to_owned(),
        body: status.to_string().into(),
    };
    let messages: Vec<_> = messages.iter().map(message).collect();
    let outcome = target.send_round(&messages, 0).await;
    let outcome = outcome.map_err(|it| (it.delivered, it.to_string()));
    (outcome, receiver.0.lock().len())
}

#[tokio::test]
async fn two_messages_of_a_key_are_never_in_flight_together() {
    let messages = [("a", 200), ("b", 204), ("a", 200), ("c", 200)];
    assert_eq!(round(&messages).await, (Ok(2), 2));
}

#[tokio::test]
async fn only_messages_before_the_first_refusal_count_as_delivered() {
    let (outcome, _) = round(&[("a", 200), ("b", 503), ("c", 200)]).await;
    let why = "the webhook answered 503 Service Unavailable";
    assert_eq!(outcome, Err((1, why.to_owned())));
    assert!(round(&[("a", 307)]).await.0.is_err());
}

#[tokio::test(start_paused = true)]
async fn a_silent_target_times_out() {
    let why = "the target did not answer within 10 s";
    assert_eq!(round(&[("a", 0)]).await.0, Err((0, why.to_owned())));
}

/// The example of the Standard Webhooks libraries.
#[test]
fn signatures_follow_standard_webhooks() {
    let key = SigningKey::parse("whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw").unwrap();
    let message = Message {
        id: "msg_p5jXN8AQM9LWM0D4loKWxJek".to_owned(),
        key: String::new(),
        body: r#"{"test": 2432232314}"#.into(),
    };
    assert_eq!(
        key.sign(&message, 1_614_265_330),
        "v1,g0hM9SsE+OTPJTGt/tmIKtSyZlE3uFJELVlNIOLJ1OE="
    );
    assert!(SigningKey::parse("short").is_err());
    assert!(SigningKey::parse("whsec_not base64, but long enough").is_err());
}
