//! When a cookie counts, and when it stops.

use super::*;
use ringfort_catalog::testing::layout;
use ringfort_coordinator::{Coordinator, CoordinatorOptions};
use ringfort_ring::level::Level;
use ringfort_wire::environment::{Entropy, Environment, WallClock};

const MARKED: (&str, &str) = ("x-ringfort-request", "1");

impl Process {
    async fn sign_in(&self, key: Option<&AccessKey>) -> String {
        let body = match key {
            Some(key) => json!({ "method": "key", "access_key": key.id, "secret_key": key.secret }),
            None => json!({ "method": "token", "token": format!("{TOKEN}\r\n") }),
        };
        let reply = self.send("POST session", &[MARKED], &body).await;
        let cookie = reply.headers["set-cookie"].to_str().unwrap();
        cookie
            .strip_suffix("; HttpOnly; SameSite=Strict")
            .unwrap()
            .to_owned()
    }

    async fn status_with(&self, cookie: &str) -> u16 {
        self.send("GET session", &[("cookie", cookie)], &Value::Null)
            .await
            .status
    }
}

#[tokio::test(start_paused = true)]
async fn wrong_credentials_get_no_session() {
    let process = Process::new(&OneNode::default());
    let key = process.administrator("root").await;
    for body in [
        json!({ "method": "key", "access_key": key.id, "secret_key": "wrong" }),
        json!({ "method": "key", "access_key": "", "secret_key": "" }),
        json!({ "method": "token", "token": key.secret }),
        json!({ "method": "oidc", "code": "a", "state": "b" }),
    ] {
        let reply = process.send("POST session", &[MARKED], &body).await;
        assert_eq!(
            (reply.status, reply.headers.get("set-cookie")),
            (401, None),
            "{body}"
        );
    }
    let cookie = process.sign_in(Some(&key)).await;
    for length in 0..cookie.len() {
        assert_eq!(process.status_with(&cookie[..length]).await, 401);
    }
    assert_eq!(
        process.status_with(&format!("{cookie}; {cookie}")).await,
        401
    );
    assert_eq!(process.status_with(&format!("a=é; {cookie}; b")).await, 200);
}

#[tokio::test(start_paused = true)]
async fn a_session_works_everywhere_and_ends_with_its_credentials() {
    let node = OneNode::default();
    let (first, second) = (Process::new(&node), Process::new(&node));
    let (key, user) = (
        first.administrator("root").await,
        first.user("root", json!({ "Action": "*" })).await,
    );
    let (of_key, of_user, of_token) = (
        first.sign_in(Some(&key)).await,
        first.sign_in(Some(&user)).await,
        first.sign_in(None).await,
    );
    for cookie in [&of_key, &of_user, &of_token] {
        assert_eq!(second.status_with(cookie).await, 200);
    }
    first
        .catalog
        .purge_identity("root", IdentityKind::User, &user.name)
        .await
        .unwrap();
    assert_eq!(second.status_with(&of_user).await, 401);
    first.catalog.set_key_active(&key.id, false).await.unwrap();
    assert_eq!(second.status_with(&of_key).await, 401);
    first.catalog.delete_key(&key.id).await.unwrap();
    first
        .catalog
        .create_key(NewKey {
            id: Some(key.id),
            ..NewKey::drawn(Role::Admin)
        })
        .await
        .unwrap();
    assert_eq!(
        second.status_with(&of_key).await,
        401,
        "a new key with the same id"
    );
    assert_eq!(
        Process::with(node.catalog(), "another token")
            .status_with(&of_token)
            .await,
        401
    );
}

#[tokio::test(start_paused = true)]
async fn signing_out_ends_copies_of_that_cookie_only() {
    let node = OneNode::default();
    let (first, second) = (Process::new(&node), Process::new(&node));
    for key in [None, Some(&first.administrator("root").await)] {
        let (ended, other) = (first.sign_in(key).await, first.sign_in(key).await);
        let reply = first
            .send(
                "DELETE session",
                &[MARKED, ("cookie", &ended)],
                &Value::Null,
            )
            .await;
        assert!(
            reply.headers["set-cookie"]
                .to_str()
                .unwrap()
                .contains("=; Max-Age=0")
        );
        assert_eq!(
            (
                second.status_with(&ended).await,
                second.status_with(&other).await
            ),
            (401, 200)
        );
    }
}

struct HoursAhead(u64);

impl WallClock for HoursAhead {
    fn now_ms(&self) -> u64 {
        Environment::os().now_ms() + self.0 * 3_600_000
    }
}

impl Entropy for HoursAhead {
    fn fill(&self, buffer: &mut [u8]) {
        Environment::os().fill(buffer);
    }
}

#[tokio::test(start_paused = true)]
async fn a_session_lasts_twelve_hours() {
    let node = OneNode::default();
    let cookie = Process::new(&node).sign_in(None).await;
    for (hours, status) in [(11, 200), (13, 401)] {
        let (_, layouts) = tokio::sync::watch::channel(Some(Arc::new(layout(Level::NEWEST))));
        let environment =
            Environment::new(Arc::new(HoursAhead(hours)), Arc::new(HoursAhead(hours)));
        let coordinator = Coordinator::new(
            Arc::new(node.clone()),
            layouts,
            environment,
            CoordinatorOptions::default(),
        );
        let later = Process::with(Catalog::new(Arc::new(coordinator), "us-east-1"), TOKEN);
        assert_eq!(later.status_with(&cookie).await, status);
    }
}

#[tokio::test(start_paused = true)]
async fn requests_from_other_origins_are_refused() {
    let process = Process::new(&OneNode::default());
    let cookie = process.sign_in(None).await;
    let (cookie, body) = (("cookie", cookie.as_str()), json!({ "role": "admin" }));
    for (route, headers) in [
        ("POST keys", vec![cookie]),
        (
            "POST keys",
            vec![cookie, MARKED, ("sec-fetch-site", "cross-site")],
        ),
        ("GET keys", vec![cookie, ("sec-fetch-site", "same-site")]),
        ("POST session", vec![]),
        ("DELETE session", vec![cookie]),
    ] {
        assert_eq!(
            process.send(route, &headers, &body).await.body["code"],
            "CrossSite",
            "{route}"
        );
    }
    assert!(process.catalog.list_keys().await.unwrap().is_empty());
    let own = [
        cookie,
        MARKED,
        ("sec-fetch-site", "same-origin"),
        ("authorization", "Basic for-a-proxy"),
    ];
    assert_eq!(process.send("POST keys", &own, &body).await.status, 201);
}

#[tokio::test(start_paused = true)]
async fn disabling_a_user_ends_its_sessions_and_leaves_each_key_its_status() {
    let process = Process::new(&OneNode::default());
    let admin = process.administrator("mine").await;
    let key = process.user("mine", json!({ "Action": "s3:*" })).await;
    let cookie = process.sign_in(Some(&key)).await;
    let status_after = async |change: &str| {
        let body = json!({ "change": change, "name": key.name });
        let changed = process.send_as(&admin, "POST identities/mine", &body).await;
        assert_eq!(changed.status, 200, "{}", changed.body);
        let by_key = process.send_as(&key, "GET session", &Value::Null).await;
        (by_key.status, process.status_with(&cookie).await)
    };
    assert_eq!(status_after("disable-user").await, (401, 401));
    assert_eq!(status_after("enable-user").await, (200, 200));
    process
        .catalog
        .set_key_active(&key.id, false)
        .await
        .unwrap();
    status_after("disable-user").await;
    assert_eq!(status_after("enable-user").await, (401, 401));
}
