//! Draws the requests for a route of the admin API. Pure.

use super::call::{Call, KMS_KEY, RENTED, SPARE, Scene, owner_of};
use super::iam;
use serde_json::{Value, json};

/// The route has worked if the last request has. `None`: nothing here draws it.
pub(super) fn draw(route: &str, scene: &mut Scene) -> Option<Vec<Call>> {
    let bucket = scene.bucket;
    let at = scene.random.index(scene.snapshots.len().max(1));
    let snapshot = scene.snapshots.get(at).cloned();
    let snapshot = snapshot.unwrap_or_else(|| "none".to_owned());
    let line = route
        .replace(
            "/accounts/{name}",
            &format!("/accounts/{}", owner_of(bucket)),
        )
        .replace("{account}/{name}", "root/auditor")
        .replace("{account}", "root")
        .replace("{name}", bucket)
        .replace("{id}", &scene.access_key)
        .replace("{snapshot}", &snapshot);
    let call = match body(route, scene, &snapshot)? {
        Value::Null => Call::admin(&line),
        body => Call::admin(&line).body(body),
    };
    Some(match route {
        "DELETE /buckets/{name}" => [scene.emptying(), vec![call]].concat(),
        // The clone would belong to the wrong account.
        "POST /clones" if bucket == RENTED => Vec::new(),
        _ => vec![call],
    })
}

#[rustfmt::skip]
fn body(route: &str, scene: &mut Scene, snapshot: &str) -> Option<Value> {
    let bucket = scene.bucket;
    let number = scene.random.between(1, 3);
    let is_on = scene.random.chance(750);
    let user = iam::user(scene);
    Some(match route {
        "DELETE /buckets/{name}"
        | "DELETE /buckets/{name}/snapshot-schedule"
        | "DELETE /buckets/{name}/snapshots/{snapshot}"
        | "DELETE /keys/{id}"
        | "DELETE /rewrites/{name}"
        | "DELETE /roles/{account}/{name}" => Value::Null,
        "POST /buckets" => json!({"name": bucket, "owner": owner_of(bucket)}),
        "PUT /buckets/{name}/quota" if scene.random.chance(250) => json!({"bytes": 4_800 * number}),
        "PUT /buckets/{name}/quota" => json!({"objects": is_on.then_some(scene.objects + number)}),
        "PUT /accounts/{name}/quota" => json!({"objects": is_on.then_some((scene.objects + 1) * number)}),
        "PUT /accounts/{name}/limit" | "PUT /buckets/{name}/limit" | "PUT /keys/{id}/limit" => {
            json!({"requests": is_on.then_some(10_000 * number)})
        }
        "PUT /buckets/{name}/compression" | "PUT /default-compression" => {
            json!({"compression": scene.random.pick(&["off", "on", "encrypted-too"])})
        }
        "PUT /buckets/{name}/feed" => json!({"is_enabled": is_on, "retention_s": 86_400 * number}),
        "PUT /buckets/{name}/snapshot-expiry" => json!({"days": 10 * number}),
        "PUT /buckets/{name}/snapshot-schedule" => json!({"every_seconds": 3_600, "keep": number}),
        "POST /buckets/{name}/snapshots" => json!({"name": format!("s{}", scene.random.below(1_000))}),
        "POST /bucket-restore" => json!({"bucket": bucket, "snapshot": snapshot}),
        "POST /clones" => json!({"bucket": SPARE, "source": bucket, "snapshot": snapshot, "prefix": "a"}),
        "POST /keys" if is_on => json!({"role": "by-policy", "user": user}),
        "POST /keys" => json!({"role": "read-only", "owner": owner_of(bucket), "buckets": [bucket]}),
        "PUT /keys/{id}" => json!({"is_active": number == 1}),
        "POST /keys/{id}/secret" => json!({}),
        "POST /identities/{account}" => {
            let change = scene.random.pick(&["create-user", "delete-user", "disable-user", "enable-user"]);
            json!({"change": change, "name": user})
        }
        "POST /roles/{account}" => json!({"account": "root", "name": "auditor", "session_max_s": 3_600, "trust": iam::trust(scene)}),
        "POST /kms/rotate" => json!({"name": KMS_KEY}),
        "POST /rewrites" => {
            let action = scene.random.pick(&["rewrap", "encrypt", "reencrypt"]);
            json!({"action": action, "bucket": bucket})
        }
        "POST /setup" => json!({"setup": {"accounts": {"root": {"groups": {"staff": {"path": format!("/{number}/")}}}}}}),
        _ => return None,
    })
}
