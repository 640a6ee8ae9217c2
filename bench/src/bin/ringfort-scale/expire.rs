//! A lifecycle rule deletes the objects with odd numbers. The server is killed after one third and after two thirds of them.

use crate::Case;
use crate::client::{Client, summary};
use crate::fill::{BODY, BUCKET};
use crate::progress::Progress;
use crate::server::Server;
use http::Method;
use std::time::{Duration, Instant};

const RULE: &[u8] = b"<LifecycleConfiguration><Rule><Filter><ObjectSizeLessThan>100</ObjectSizeLessThan></Filter>\
    <Status>Enabled</Status><Expiration><Date>2020-01-01T00:00:00Z</Date></Expiration></Rule></LifecycleConfiguration>";
const KILLS: u32 = 2;
/// Without any deletion for this long, the rule counts as stuck.
const PATIENCE: Duration = Duration::from_secs(600);

/// What a client sees that writes and reads an object that the rule keeps.
#[derive(Default)]
struct Latencies {
    put: Vec<Duration>,
    get: Vec<Duration>,
}

impl Latencies {
    async fn measure(client: &mut Client, pairs: u32) -> Result<Self, String> {
        let (path, mut times) = (Case::Lifecycle.path(0), Self::default());
        for _ in 0..pairs {
            times
                .put
                .push(client.send(Method::PUT, &path, &[], BODY).await?.took);
            times.get.push(client.get(&path, &[], BODY).await?);
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        Ok(times)
    }

    fn report(self, when: &str, progress: &mut Progress) {
        progress.report(summary(&format!("PUT {when} expiry"), self.put));
        progress.report(summary(&format!("GET {when} expiry"), self.get));
    }
}

pub(crate) async fn run(
    mut server: Server,
    count: u32,
    progress: &mut Progress,
) -> Result<(), String> {
    if progress.is_done {
        return Ok(());
    }
    let mut client = server.client()?;
    if !progress.has_rule {
        Latencies::measure(&mut client, 2_000)
            .await?
            .report("before", progress);
        client
            .send(Method::PUT, BUCKET, &[("lifecycle", "")], RULE)
            .await?;
        progress.has_rule = true;
        progress.save()?;
    }
    let (due, began) = (count / 2, Instant::now());
    let (mut deleted, mut advanced, mut during) = (0, began, Latencies::default());
    while deleted < due {
        if progress.kills < KILLS && deleted > due / (KILLS + 1) * (progress.kills + 1) {
            progress.kills += 1;
            progress.report(format!(
                "killed after {deleted} deletions; {}",
                server.memory()?
            ));
            server = server.restart().await?;
            client = server.client()?;
            progress.save()?;
        }
        let times = Latencies::measure(&mut client, 30).await?;
        let now = count_deleted(&mut client, due).await?;
        // Time in which the rule is not being applied would flatter the figures.
        if now > deleted {
            (deleted, advanced) = (now, Instant::now());
            during.put.extend(times.put);
            during.get.extend(times.get);
        } else if advanced.elapsed() > PATIENCE {
            return Err(format!("the rule is stuck after {deleted} deletions"));
        }
    }
    let seconds = began.elapsed().as_secs();
    during.report("during", progress);
    Latencies::measure(&mut client, 2_000)
        .await?
        .report("after", progress);
    check_remaining(&mut client, count).await?;
    let kills = progress.kills;
    progress.report(format!(
        "exactly the right {due} of {count} objects deleted in {seconds} s, with {kills} kills"
    ));
    progress.is_done = true;
    progress.save()
}

/// The rule works in the order of keys, so a binary search finds roughly how far it is.
async fn count_deleted(client: &mut Client, due: u32) -> Result<u32, String> {
    let (mut low, mut high) = (0_u32, due);
    while low < high {
        let middle = low.midpoint(high);
        match client.exists(&Case::Lifecycle.path(2 * middle + 1)).await? {
            true => high = middle,
            false => low = middle + 1,
        }
    }
    Ok(low)
}

/// Lists the whole bucket: it has to hold the objects with even numbers, and no others.
async fn check_remaining(client: &mut Client, count: u32) -> Result<(), String> {
    let mut expected = (0..count)
        .step_by(2)
        .map(|number| Case::Lifecycle.key(number));
    let mut last = String::new();
    loop {
        let query = [("list-type", "2"), ("start-after", &last)];
        let page = client.send(Method::GET, BUCKET, &query, b"").await?;
        if page.keys().next().is_none() {
            return expected
                .next()
                .map_or(Ok(()), |key| Err(format!("{key} was deleted")));
        }
        for key in page.keys() {
            last = expected.next().unwrap_or_default();
            if key != last {
                return Err(format!("the bucket lists {key} where {last:?} should be"));
            }
        }
    }
}
