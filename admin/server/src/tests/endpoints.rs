//! What a handler gets from a request, and what is refused before the handler runs.

use super::*;

/// Sends a request with the admin token, and returns the status and the JSON of the response.
async fn send(route: &str, content_type: &str, body: &str) -> (u16, Value) {
    let (method, path) = route.split_once(' ').unwrap();
    let request = Request::builder()
        .method(method)
        .uri(format!("/admin/v1/{path}"))
        .header("authorization", format!("Bearer {TOKEN}"))
        .header("content-type", content_type)
        .body(Body::from(body.to_owned()))
        .unwrap();
    let process = Process::new(&OneNode::default());
    let response = process.router.oneshot(request).await.unwrap();
    let status = response.status().as_u16();
    let body = to_bytes(response.into_body(), usize::MAX).await.unwrap();
    (status, serde_json::from_slice(&body).unwrap())
}

const JSON: &str = "application/json";

#[tokio::test(start_paused = true)]
async fn a_success_has_the_status_of_its_endpoint() {
    for content_type in [
        JSON,
        "application/json; charset=utf-8",
        "application/a+json",
    ] {
        let (status, key) = send("POST keys", content_type, r#"{"role":"admin"}"#).await;
        assert_eq!(status, 201, "{content_type}: {key}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_parameter_of_the_path_is_decoded() {
    let (status, list) = send("GET identities/ringfort%3Aoperators", JSON, "").await;
    assert_eq!(status, 200, "{list}");
    assert_eq!(list["account"], "ringfort:operators");
}

#[tokio::test(start_paused = true)]
async fn a_route_ignores_the_parts_that_it_does_not_declare() {
    assert_eq!(send("GET keys?a=b", "text/plain", "{").await.0, 200);
}

#[tokio::test(start_paused = true)]
async fn a_malformed_request_is_refused_with_a_problem() {
    for (route, content_type, body, status, code) in [
        ("POST keys", "text/plain", "{}", 415, "Malformed"),
        ("POST keys", JSON, "{", 400, "Malformed"),
        ("POST keys", JSON, r#"{"role":"king"}"#, 422, "Malformed"),
        ("DELETE targets/a?force=maybe", JSON, "", 400, "Invalid"),
        ("GET replication/a/parked", JSON, "", 400, "Invalid"),
        // A process without a vote says so before it reads the body.
        ("POST recovery", JSON, "{", 409, "Refused"),
    ] {
        let (answered, problem) = send(route, content_type, body).await;
        assert_eq!(answered, status, "{route} {body}: {problem}");
        assert_eq!(problem["code"], code, "{route} {body}");
    }
}
