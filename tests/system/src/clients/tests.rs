//! The clients against a small server that holds everything in memory, over simulated streams and a paused clock: what
//! they write down is right, is the same for the same seed, and shows what such a server does wrong on purpose.

use super::client::Answer;
use super::cluster::{AccessKey, Cluster};
use super::reach::{Connecting, Reach, Stream};
use super::register::{Mix, Register, Workload, run};
use super::{body, counters, listings};
use crate::recorded::line::Line;
use crate::recorded::{self, Report};
use bytes::Bytes;
use http::{Method, Request, Response, StatusCode};
use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use ringfort_wire::environment::{Environment, OsEntropy, WallClock};
use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::fmt::Write as _;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

/// What the server does wrong, every so many requests.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Wrong {
    Nothing,
    /// Forgets a write that it has acknowledged.
    Forgets,
    /// Does what it has refused.
    DoesAnyway,
    /// Answers the beginning of one body and the end of another.
    Mixes,
    /// Leaves a key out of a listing.
    Omits,
    /// Judges a write that is sent again as if it were another.
    ForgetsInvocations,
    /// Says that there is no such bucket.
    LosesBucket,
}

#[derive(Default)]
struct Objects {
    requests: u64,
    objects: BTreeMap<String, Bytes>,
    /// Invocations that were carried out.
    done: BTreeSet<String>,
    last: Bytes,
}

struct Server {
    wrong: Wrong,
    objects: Arc<Mutex<Objects>>,
}

impl Reach for Server {
    fn gateways(&self) -> usize {
        2
    }

    fn host(&self, gateway: usize) -> String {
        format!("gateway-{gateway}")
    }

    fn connect(&self, _gateway: usize) -> Connecting {
        let (wrong, objects) = (self.wrong, Arc::clone(&self.objects));
        Box::pin(async move {
            let (near, far) = tokio::io::duplex(1 << 16);
            let service = service_fn(move |request| answer(wrong, Arc::clone(&objects), request));
            let serving = hyper::server::conn::http1::Builder::new()
                .serve_connection(TokioIo::new(far), service);
            tokio::spawn(serving);
            Ok(Box::new(near) as Box<dyn Stream>)
        })
    }
}

async fn answer(
    wrong: Wrong,
    objects: Arc<Mutex<Objects>>,
    request: Request<Incoming>,
) -> Result<Response<Full<Bytes>>, Infallible> {
    let (head, content) = request.into_parts();
    let content = content
        .collect()
        .await
        .map(|it| it.to_bytes())
        .unwrap_or_default();
    tokio::time::sleep(Duration::from_millis(1)).await;
    let mut objects = objects.lock();
    objects.requests += 1;
    let is_wrong = objects.requests.is_multiple_of(50);
    let header = |name: &str| head.headers.get(name).and_then(|it| it.to_str().ok());
    let query = head.uri.query().unwrap_or_default();
    let key = head.uri.path().trim_start_matches('/');
    let key = key.split_once('/').map_or("", |it| it.1).to_owned();
    let there = objects.objects.get(&key).cloned();
    let etag = there.as_ref().map(|it| body::etag(it));
    let mut response = Response::new(Full::new(Bytes::new()));
    let invocation = header("amz-sdk-invocation-id").map(str::to_owned);
    let was_done = invocation
        .as_ref()
        .is_some_and(|id| objects.done.contains(id));
    if wrong == Wrong::LosesBucket && is_wrong {
        *response.status_mut() = StatusCode::NOT_FOUND;
        *response.body_mut() = "<Error><Code>NoSuchBucket</Code></Error>".into();
    } else if was_done && wrong != Wrong::ForgetsInvocations {
    } else if key.is_empty() {
        let omits = wrong == Wrong::Omits && is_wrong;
        *response.body_mut() = list(&objects.objects, query, omits).into();
    } else if matches!(head.method, Method::GET | Method::HEAD) {
        match (there, etag) {
            (Some(there), Some(etag)) => {
                let half = there.len().min(objects.last.len()) / 2;
                let mixed = [&objects.last[..half], &there[half..]].concat();
                let is_mixed = wrong == Wrong::Mixes && is_wrong;
                let shown = if is_mixed { mixed.into() } else { there };
                *response.body_mut() = Full::new(shown);
                response.headers_mut().insert("etag", etag.parse().unwrap());
            }
            _ => {
                *response.status_mut() = StatusCode::NOT_FOUND;
                *response.body_mut() = "<Error><Code>NoSuchKey</Code></Error>".into();
            }
        }
    } else {
        let is_met = match (header("if-match"), header("if-none-match")) {
            (Some(wanted), _) => etag.as_deref() == Some(wanted),
            (None, Some(_)) => there.is_none(),
            (None, None) => true,
        };
        if !is_met {
            *response.status_mut() = StatusCode::PRECONDITION_FAILED;
            *response.body_mut() = "<Error><Code>PreconditionFailed</Code></Error>".into();
        }
        let forgets = wrong == Wrong::Forgets && is_wrong;
        if (is_met && !forgets) || (!is_met && wrong == Wrong::DoesAnyway) {
            objects.last.clone_from(&content);
            objects.done.extend(invocation);
            match head.method {
                Method::PUT => drop(objects.objects.insert(key, content)),
                _ => drop(objects.objects.remove(&key)),
            }
        }
    }
    Ok(response)
}

fn list(objects: &BTreeMap<String, Bytes>, query: &str, omits: bool) -> String {
    let mut of: BTreeMap<&str, String> = BTreeMap::new();
    for (name, value) in query.split('&').filter_map(|it| it.split_once('=')) {
        let value = percent_encoding::percent_decode_str(value);
        of.insert(name, value.decode_utf8_lossy().into_owned());
    }
    let after = of.get("continuation-token").cloned().unwrap_or_default();
    let mut names: BTreeMap<&str, Option<&Bytes>> = BTreeMap::new();
    for (key, body) in objects.iter().filter(|it| it.0.starts_with(&of["prefix"])) {
        let delimiter = of.get("delimiter");
        let folded = delimiter.and_then(|it| Some(key.find(it)? + it.len()));
        match folded {
            Some(end) => names.insert(&key[..end], None),
            None => names.insert(key, Some(body)),
        };
    }
    let mut shown: Vec<_> = names
        .iter()
        .filter(|(name, _)| **name > after.as_str())
        .collect();
    if omits {
        shown.pop();
    }
    let max: usize = of["max-keys"].parse().unwrap();
    let mut document = "<ListBucketResult>".to_owned();
    for (name, body) in shown.iter().take(max) {
        match body.map(|it| body::etag(it)) {
            Some(etag) => write!(
                document,
                "<Contents><Key>{name}</Key><ETag>{etag}</ETag></Contents>"
            ),
            None => write!(
                document,
                "<CommonPrefixes><Prefix>{name}</Prefix></CommonPrefixes>"
            ),
        }
        .unwrap();
    }
    if shown.len() > max {
        let last = shown[max - 1].0;
        write!(
            document,
            "<NextContinuationToken>{last}</NextContinuationToken>"
        )
        .unwrap();
    }
    document + "</ListBucketResult>"
}

struct Still;

impl WallClock for Still {
    fn now_ms(&self) -> u64 {
        1_700_000_000_000
    }
}

fn cluster(wrong: Wrong) -> Cluster {
    let server = Server {
        wrong,
        objects: Arc::default(),
    };
    let access = AccessKey {
        id: "id".to_owned(),
        secret: "secret".to_owned(),
    };
    let environment = Environment::new(Arc::new(Still), Arc::new(OsEntropy));
    Cluster::new(Arc::new(server), access, environment)
}

fn workload() -> Workload {
    Workload {
        keys: 4,
        seed: 7,
        operations: 200,
        mix: Mix {
            upload: 0,
            copy: 0,
            // Enough of them for each of the server's mistakes to meet one.
            list: 15,
            retry: 5,
            ..Mix::default()
        },
        ..Workload::default()
    }
}

async fn history(wrong: Wrong) -> Vec<Line> {
    let (_stop, stopped) = watch::channel(false);
    run(&cluster(wrong), workload(), stopped).await.unwrap()
}

#[tokio::test(start_paused = true)]
async fn the_same_seed_writes_the_same_history() {
    let told = |lines: Vec<Line>| lines.iter().map(Line::to_json).collect::<Vec<_>>();
    let first = told(history(Wrong::Nothing).await);
    assert!(first.len() > 1_600);
    // Times too: no clock but the paused one is looked at.
    assert_eq!(first, told(history(Wrong::Nothing).await));
}

#[tokio::test(start_paused = true)]
async fn what_a_server_does_wrong_is_in_the_history() {
    let judge = |lines: &[Line]| -> Report { recorded::check(lines, 1_000_000) };
    let right = judge(&history(Wrong::Nothing).await);
    assert!(
        right.violations.is_empty() && right.undecided.is_empty(),
        "{right:#?}"
    );
    for wrong in [
        Wrong::Forgets,
        Wrong::DoesAnyway,
        Wrong::Mixes,
        Wrong::Omits,
        Wrong::ForgetsInvocations,
    ] {
        let report = judge(&history(wrong).await);
        assert!(!report.violations.is_empty(), "{wrong:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_error_that_is_not_owed_is_told() {
    for (wrong, is_told) in [(Wrong::Nothing, false), (Wrong::LosesBucket, true)] {
        let (_stop, stopped) = watch::channel(false);
        let cluster = cluster(wrong);
        run(&cluster, workload(), stopped).await.unwrap();
        let told = cluster.take_surprises();
        let is_such = |it: &String| it.contains("404 NoSuchBucket to a PUT");
        assert_eq!(told.iter().any(is_such), is_told, "{told:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn counters_and_listings_show_what_a_server_forgets() {
    for wrong in [Wrong::Nothing, Wrong::Forgets, Wrong::Omits] {
        let (_stop, stopped) = watch::channel(false);
        let cluster = cluster(wrong);
        let counted = counters::run(&cluster, workload(), stopped.clone())
            .await
            .unwrap();
        assert_eq!(
            !counted.violations.is_empty(),
            wrong == Wrong::Forgets,
            "{counted:#?}"
        );
        let listed = listings::run(&cluster, workload(), stopped).await;
        assert_eq!(
            !listed.violations.is_empty(),
            wrong != Wrong::Nothing,
            "{listed:#?}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn clients_end_when_they_are_stopped() {
    let (stop, stopped) = watch::channel(false);
    let endless = Workload {
        operations: u64::MAX,
        ..workload()
    };
    let register = Register::new(&cluster(Wrong::Nothing), endless);
    let running = tokio::spawn({
        let register = Arc::clone(&register);
        async move { register.run(stopped).await }
    });
    tokio::time::sleep(Duration::from_secs(2)).await;
    stop.send_replace(true);
    running.await.unwrap();
    assert!(register.take_lines().len() > 1_000);
}

#[test]
fn an_error_inside_a_200_counts_by_its_own_code_but_in_what_was_read() {
    let inside = "<Error><Code>SlowDown</Code></Error>";
    let meant = |method, body: &'static str| {
        let (head, body) = Response::new(Bytes::from(body)).into_parts();
        Answer { head, body }.as_meant(&method).status().as_u16()
    };
    assert_eq!(meant(Method::PUT, inside), 503);
    assert_eq!(meant(Method::PUT, "<CopyObjectResult/>"), 200);
    assert_eq!(meant(Method::GET, inside), 200);
}
