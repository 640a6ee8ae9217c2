//! Only a request that says so creates an account.

use super::*;
use ringfort_admin_api::rights::OPERATORS_ACCOUNT;
use ringfort_catalog::Quota;

async fn names(process: &Process, operator: &AccessKey) -> Vec<Value> {
    let list = process
        .send_as(operator, "GET accounts", &Value::Null)
        .await;
    let accounts = list.body["accounts"].as_array().unwrap();
    accounts.iter().map(|it| it["name"].clone()).collect()
}

#[tokio::test(start_paused = true)]
async fn no_route_creates_an_account_on_the_side() {
    let (process, operator) = Process::with_first_key().await;
    let trust = json!({"Statement": {"Effect": "Allow", "Principal": {"AWS": "root"}, "Action": "sts:AssumeRole"}});
    let role = json!({"account": "data", "name": "r", "trust": trust.to_string(), "session_max_s": 3600, "policies": []});
    let requests = [
        ("POST keys", json!({"role": "admin", "owner": "data"})),
        ("PUT accounts/data/quota", json!({"objects": 5})),
        ("PUT accounts/data/limit", json!({"requests": 5})),
        ("POST roles/data", role),
        (
            "POST identities/data",
            json!({"change": "create-user", "name": "ann"}),
        ),
        ("POST buckets", json!({"name": "photos", "owner": "data"})),
    ];
    for (route, body) in &requests {
        let reply = process.send_as(&operator, route, body).await;
        let message = reply.body["message"].as_str().unwrap_or_default();
        assert!(
            message.contains("`ringfort account create`"),
            "{route}: {}",
            reply.body
        );
    }
    for route in ["PUT accounts/data/quota", "PUT accounts/data/limit"] {
        let removed = process.send_as(&operator, route, &json!({})).await;
        assert_eq!(removed.status, 200);
    }
    assert_eq!(names(&process, &operator).await, ["root"]);

    let first = json!({"role": "admin", "owner": "data", "new_account": true});
    for status in [201, 409] {
        assert_eq!(
            process.send_as(&operator, "POST keys", &first).await.status,
            status
        );
    }
    for (route, body) in &requests {
        let reply = process.send_as(&operator, route, body).await;
        assert!(reply.status < 300, "{route}: {}", reply.body);
    }
}

#[tokio::test(start_paused = true)]
async fn an_account_without_keys_is_not_new_and_can_get_one() {
    let (process, operator) = Process::with_first_key().await;
    let catalog = &process.catalog;
    let quota = Quota {
        objects: Some(5),
        bytes: None,
    };
    catalog.set_account_quota("limited", quota).await.unwrap();
    let sharing = ringfort_catalog::Sharing::new(Default::default(), "keyless");
    let name = crate::buckets::parse_name("left").unwrap();
    catalog
        .create_bucket(&name, "keyless", &Default::default(), None, &sharing)
        .await
        .unwrap();
    for owner in ["limited", "keyless"] {
        for (new_account, status) in [(true, 409), (false, 201)] {
            let body = json!({"role": "admin", "owner": owner, "new_account": new_account});
            let reply = process.send_as(&operator, "POST keys", &body).await;
            assert_eq!(reply.status, status, "{body}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn the_name_of_an_ended_account_is_free_again() {
    let (process, operator) = Process::with_first_key().await;
    let first = json!({"role": "admin", "owner": "data", "new_account": true});
    for _ in 0..2 {
        let created = process.send_as(&operator, "POST keys", &first).await;
        assert_eq!(created.status, 201);
        assert!(process.catalog.has_account("data").await.unwrap());
        let route = format!(
            "DELETE keys/{}",
            created.body["access_key"].as_str().unwrap()
        );
        process.send_as(&operator, &route, &Value::Null).await;
    }
}

#[tokio::test(start_paused = true)]
async fn of_two_requests_for_one_new_account_at_most_one_gets_a_key() {
    let node = OneNode::default();
    let process = Process::new(&node);
    let operator = process
        .user(OPERATORS_ACCOUNT, json!({"Action": "admin:*"}))
        .await;
    // The rival's key is stored after this request has found the name free.
    let catalog = process.catalog.clone();
    node.interrupt("key/LATECOMER", async move {
        let new = NewKey {
            owner: Some("acme".to_owned()),
            ..NewKey::drawn(Role::Admin)
        };
        catalog.create_key(new).await.unwrap();
    });
    let first = |owner| json!({"role": "admin", "owner": owner, "new_account": true, "access_key": "LATECOMER", "secret_key": "a-long-secret"});
    for owner in ["acme", "Acme", OPERATORS_ACCOUNT] {
        let reply = process.send_as(&operator, "POST keys", &first(owner)).await;
        assert_eq!(reply.body["code"], "AccountAlreadyExists", "{owner}");
        assert!(node.was_interrupted());
        assert!(
            process
                .catalog
                .stored_key("LATECOMER")
                .await
                .unwrap()
                .is_none()
        );
    }
}
