//! A few clients race on one new key, while versioning is sometimes suspended and enabled again.
//!
//! A race is short, and a client leaves it after a write with an unknown outcome. That keeps the search for an order small.

use super::history::{Event, History, What};
use super::requests::{BETWEEN_TRIES, NULL, Requests, TRIES, version_id, versioning};
use crate::clients::body;
use crate::clients::client::{Conditional, Request};
use crate::clients::register::is_stopped;
use crate::recorded::line::Outcome;
use futures_util::future::join_all;
use http::Method;
use parking_lot::Mutex;
use tokio::sync::watch;

pub(super) const BUCKET: &str = "versions";
pub(super) const CLIENTS: usize = 3;
/// Operations of each client in one race.
const STEPS: usize = 9;

#[derive(Clone, Copy)]
enum Read<'a> {
    /// A version, or the current object.
    Get(Option<&'a str>),
    List,
}

pub(super) async fn run(
    clients: &mut [Requests],
    key: String,
    stop: &watch::Receiver<bool>,
) -> History {
    let history = Mutex::new(History::new(key));
    let clients = clients.iter_mut().enumerate();
    join_all(clients.map(|(number, client)| take_part(client, number, &history, stop))).await;
    history.into_inner()
}

async fn take_part(
    client: &mut Requests,
    number: usize,
    history: &Mutex<History>,
    stop: &watch::Receiver<bool>,
) {
    let key = history.lock().key.clone();
    let path = format!("/{BUCKET}/{key}");
    for step in 0..STEPS {
        client.pause(1).await;
        if is_stopped(stop) {
            return;
        }
        if number == 1 && client.random.chance(100) {
            switch_versioning(client).await;
        }
        // A marker is known only by its id, so at most one of them may be null or have an unknown outcome.
        let may_mark = number == 0 && !history.lock().has_null_marker();
        let ids = history.lock().acknowledged_ids();
        let id = match client.random.chance(400) {
            true => ids.last(),
            false => ids.get(client.random.index(ids.len() + 1)),
        };
        let id = id.map_or(NULL, String::as_str);
        let event = match client
            .random
            .weighted(&[7, 4 * u64::from(may_mark), 5, 2, 2, 3])
        {
            0 => {
                let mut request = Request::new(Method::PUT, &path);
                request.body = client.body(&format!("{key}-{number}-{step}"));
                Some(write(client, request).await)
            }
            1 => Some(write(client, Request::new(Method::DELETE, &path)).await),
            2 => {
                let exchange = client.remove(&path, id).await;
                Some(Event::of_write(&exchange, What::Remove(id.to_owned())))
            }
            3 => read(client, &key, Read::Get(None)).await.ok(),
            4 => read(client, &key, Read::Get(Some(id))).await.ok(),
            _ => read(client, &key, Read::List).await.ok(),
        };
        let outcome = event.as_ref().map(|event| event.outcome);
        history.lock().events.extend(event);
        if outcome == Some(Outcome::Unknown) {
            return;
        }
    }
}

/// The outcome does not matter: the answer to each write says which kind of version it made.
async fn switch_versioning(client: &mut Requests) {
    let path = format!("/{BUCKET}");
    let request = Request {
        query: &[("versioning", "")],
        body: versioning(client.random.pick(&["Enabled", "Enabled", "Suspended"])),
        ..Request::new(Method::PUT, &path)
    };
    client.send(request).await;
}

/// Writes an object or a delete marker.
async fn write(client: &mut Requests, request: Request<'_>) -> Event {
    let etag = (request.method == Method::PUT).then(|| body::etag(&request.body));
    let exchange = client.send(request).await;
    let is_acknowledged = exchange.outcome(Conditional::No).1 == Outcome::Ok;
    let id = is_acknowledged.then(|| version_id(&exchange));
    Event::of_write(&exchange, What::Put { etag, id })
}

async fn read(client: &mut Requests, key: &str, read: Read<'_>) -> Result<Event, String> {
    let called = client.stamp();
    let what = match read {
        Read::Get(id) => What::Get {
            id: id.map(str::to_owned),
            found: client.get(&format!("/{BUCKET}/{key}"), id).await?,
        },
        Read::List => What::List(client.list(BUCKET, key).await?),
    };
    Ok(Event {
        called,
        returned: client.stamp(),
        outcome: Outcome::Ok,
        what,
    })
}

/// Adds a listing and a read of every version, removed or not, to a history.
pub(super) async fn read_all(client: &mut Requests, history: &mut History) -> Result<(), String> {
    let ids = history.acknowledged_ids();
    let mut reads = vec![Read::List, Read::Get(None), Read::Get(Some(NULL))];
    reads.extend(ids.iter().map(|id| Read::Get(Some(id))));
    for wanted in reads {
        for attempt in 1.. {
            match read(client, &history.key, wanted).await {
                Ok(event) => {
                    history.events.push(event);
                    break;
                }
                Err(why) if attempt == TRIES => {
                    return Err(format!(
                        "cannot read the versions of {}: {why}",
                        history.key
                    ));
                }
                Err(_) => tokio::time::sleep(BETWEEN_TRIES).await,
            }
        }
    }
    Ok(())
}
