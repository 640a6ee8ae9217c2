use super::{ENDPOINT, error, ok, parameter, reply, serve};
use http::HeaderMap;

/// Probes a store that hides its settings and has this flaw. Returns the error or the warning, and whether the object was deleted.
async fn probe(flaw: &'static str) -> (String, bool) {
    let mut stored: Option<String> = None;
    let (store, sent) = serve(ENDPOINT, move |request| {
        let range = request
            .headers()
            .get("range")
            .map(|it| it.to_str().unwrap());
        let expiry_if = |wanted: &str| {
            let value = "expiry-date=\"Fri, 01 Jan 2100 00:00:00 GMT\", rule-id=\"old\"";
            let value = (flaw == wanted).then_some(value);
            ("x-amz-expiration", value.unwrap_or("NotImplemented"))
        };
        let asks_for_rules = request.uri().query() == Some("lifecycle=");
        match (request.method().as_str(), range) {
            ("PUT", _) => {
                stored = String::from_utf8(request.body().to_vec()).ok();
                let version = if flaw == "versions" { "v1" } else { "null" };
                let headers = [
                    ("etag", "e"),
                    ("x-amz-version-id", version),
                    expiry_if("tells writers"),
                ];
                reply(200, &headers, " ")
            }
            ("DELETE", _) => {
                stored.take_if(|_| flaw != "keeps");
                reply(204, &[], "")
            }
            (_, Some(range)) => {
                let range = range.trim_start_matches("bytes=");
                let (first, last) = range.split_once('-').unwrap();
                let bytes = &stored.as_ref().unwrap()
                    [first.parse::<usize>().unwrap()..=last.parse().unwrap()];
                let bytes = if flaw == "damages" {
                    bytes.to_uppercase()
                } else {
                    bytes.to_owned()
                };
                reply(
                    206,
                    &[
                        ("etag", "e"),
                        expiry_if("tells readers"),
                        ("content-range", &format!("bytes {range}/99")),
                    ],
                    &bytes,
                )
            }
            _ if parameter(request, "list-type") == "2" => {
                let entry = stored
                    .as_ref()
                    .map_or("", |_| "<Contents><Key>p/n</Key></Contents>");
                ok(&format!(
                    "<ListBucketResult><IsTruncated>false</IsTruncated>{entry}</ListBucketResult>"
                ))
            }
            _ if asks_for_rules && flaw == "none" => error(404, "NoSuchLifecycleConfiguration"),
            _ if asks_for_rules && flaw == "no route" => reply(404, &[], ""),
            _ if asks_for_rules && flaw == "not implemented" => error(501, "NotImplemented"),
            _ => error(403, "AccessDenied"),
        }
    });
    let probed = store.probe(("b", "p/"), "n", &HeaderMap::new(), true).await;
    let is_deleted = sent.lock().iter().any(|it| it.method() == "DELETE");
    (
        probed.map_or_else(|it| it.to_string(), Option::unwrap_or_default),
        is_deleted,
    )
}

#[tokio::test(start_paused = true)]
async fn a_store_must_return_what_it_got_and_free_what_is_deleted() {
    assert_eq!(probe("none").await, (String::new(), true));
    for (flaw, reason) in [
        ("versions", "list and delete versions"),
        ("keeps", "still listed"),
        ("damages", "other bytes"),
    ] {
        let (why, is_deleted) = probe(flaw).await;
        assert!(why.contains(reason) && is_deleted, "{flaw}: {why}");
    }
}

#[tokio::test(start_paused = true)]
async fn hidden_rules_are_not_taken_for_none() {
    for (flaw, reason) in [
        ("tells writers", "would expire"),
        ("tells readers", "would expire"),
        ("hides rules", "not checked (403 AccessDenied)"),
        ("no route", "not checked (404 NotFound)"),
        ("not implemented", "not checked (501 NotImplemented)"),
    ] {
        let (why, is_deleted) = probe(flaw).await;
        assert!(why.contains(reason) && is_deleted, "{flaw}: {why}");
    }
}
