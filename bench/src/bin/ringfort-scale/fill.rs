//! Fills the bucket in batches, and times single requests at three sizes.
//!
//! An interrupted batch is written again, so each interruption can add up to 1 % more versions.

use crate::Case;
use crate::client::{Client, Reply, summary};
use crate::progress::Progress;
use crate::server::Server;
use futures_util::future::try_join_all;
use http::Method;
use std::ops::Range;

pub(crate) const BUCKET: &str = "/scale";
pub(crate) const BODY: &[u8] = &[b'x'; 100];
const BATCHES: u32 = 100;
const CONNECTIONS: usize = 32;
/// Timed requests of each kind.
const SAMPLES: u32 = 500;
const LIST_SAMPLES: u32 = 20;
const ENABLED: &[u8] =
    b"<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>";

impl Case {
    pub(crate) fn key(self, number: u32) -> String {
        format!("{:010}", if self == Self::OneKey { 0 } else { number })
    }

    pub(crate) fn path(self, number: u32) -> String {
        format!("{BUCKET}/{}", self.key(number))
    }

    /// The lifecycle rule selects the objects with odd numbers by their size.
    fn body(self, number: u32) -> &'static [u8] {
        &BODY[usize::from(self == Self::Lifecycle && number % 2 == 1)..]
    }
}

pub(crate) async fn run(
    server: &Server,
    case: Case,
    count: u32,
    progress: &mut Progress,
) -> Result<(), String> {
    let mut client = server.client()?;
    if progress.batches.is_empty() {
        client.send(Method::PUT, BUCKET, &[], b"").await?;
        if case.has_versions() {
            client
                .send(Method::PUT, BUCKET, &[("versioning", "")], ENABLED)
                .await?;
        }
    }
    let end_of = |batch: u32| count / BATCHES * batch + count % BATCHES * batch / BATCHES;
    let (mut written, mut cpu_ms) = (0_u32, server.cpu_ms()?);
    for batch in (1..=BATCHES).skip(progress.batches.len()) {
        let (start, end) = (end_of(batch - 1), end_of(batch));
        let is_timed = [1, BATCHES / 2, BATCHES].contains(&batch);
        let timed_from = end - u32::from(is_timed) * SAMPLES.min((end - start) / 2);
        let first = write(&mut client, case, start).await?;
        progress.batches.push(first.version_id);
        write_all(server, case, start + 1..timed_from).await?;
        written += end - start;
        if is_timed {
            let mut times = Vec::new();
            for number in timed_from..end {
                times.push(write(&mut client, case, number).await?.took);
            }
            let cpu_us = (server.cpu_ms()? - cpu_ms) * 1_000 / u64::from(written);
            let memory = server.memory()?;
            progress.report(format!(
                "{end} written: {cpu_us} µs of server CPU for each, {memory}"
            ));
            progress.report(summary("PUT", times));
            time_reads(
                &mut client,
                case,
                (0..batch).map(end_of).collect(),
                end,
                progress,
            )
            .await?;
            time_listings(&mut client, case, end, progress).await?;
            (written, cpu_ms) = (0, server.cpu_ms()?);
        }
        progress.save()?;
    }
    Ok(())
}

/// Writes all versions of one number. The reply has the id of the first and the time of the last.
async fn write(client: &mut Client, case: Case, number: u32) -> Result<Reply, String> {
    let (path, body) = (case.path(number), case.body(number));
    let mut reply = client.send(Method::PUT, &path, &[], body).await?;
    if case == Case::ThreeVersions {
        for _ in 0..2 {
            reply.took = client.send(Method::PUT, &path, &[], body).await?.took;
        }
    }
    Ok(reply)
}

async fn write_all(server: &Server, case: Case, numbers: Range<u32>) -> Result<(), String> {
    let share = async |connection| {
        let mut client = server.client()?;
        for number in numbers.clone().skip(connection).step_by(CONNECTIONS) {
            write(&mut client, case, number).await?;
        }
        Ok(())
    };
    try_join_all((0..CONNECTIONS).map(share)).await.map(drop)
}

/// Reads objects from all over the bucket, and the first version of each batch. `starts`: the batches' first numbers.
async fn time_reads(
    client: &mut Client,
    case: Case,
    starts: Vec<u32>,
    end: u32,
    progress: &mut Progress,
) -> Result<(), String> {
    let (mut current, mut older) = (Vec::new(), Vec::new());
    let versions = starts.iter().zip(&progress.batches).cycle();
    for (sample, (start, id)) in (0..SAMPLES).zip(versions) {
        let number = end / SAMPLES * sample;
        current.push(
            client
                .get(&case.path(number), &[], case.body(number))
                .await?,
        );
        if case.has_versions() {
            older.push(
                client
                    .get(&case.path(*start), &[("versionId", id)], BODY)
                    .await?,
            );
        }
    }
    progress.report(summary("GET", current));
    if case.has_versions() {
        progress.report(summary("GET of an older version", older));
    }
    Ok(())
}

/// Lists pages of up to 1,000 entries at the start, in the middle and near the end of the bucket.
async fn time_listings(
    client: &mut Client,
    case: Case,
    end: u32,
    progress: &mut Progress,
) -> Result<(), String> {
    let ids = progress.batches.clone();
    // Versions are listed newest first, and nothing follows the first one of the first batch.
    let id_at = |batch: usize| ids.get(batch.max(1)).filter(|_| case == Case::OneKey);
    let places = [
        ("start", 0, None),
        ("middle", end / 2, id_at(ids.len() / 2)),
        ("end", end.saturating_sub(1_001), id_at(1)),
    ];
    for (place, number, id) in places {
        let is_inside = number > 0 && (case != Case::OneKey || id.is_some());
        if place != "start" && !is_inside {
            continue;
        }
        let key = if is_inside {
            case.key(number)
        } else {
            String::new()
        };
        if id.is_none() {
            let query = [("list-type", "2"), ("start-after", &key)];
            time_page(client, &format!("ListObjectsV2, {place}"), &query, progress).await?;
        }
        let mut query = vec![("versions", ""), ("key-marker", &key)];
        query.extend(id.map(|id| ("version-id-marker", id.as_str())));
        time_page(
            client,
            &format!("ListObjectVersions, {place}"),
            &query,
            progress,
        )
        .await?;
    }
    Ok(())
}

async fn time_page(
    client: &mut Client,
    name: &str,
    query: &[(&str, &str)],
    progress: &mut Progress,
) -> Result<(), String> {
    let (mut times, mut entries) = (Vec::new(), 0);
    for _ in 0..LIST_SAMPLES {
        let reply = client.send(Method::GET, BUCKET, query, b"").await?;
        entries = reply.keys().count();
        if entries == 0 || !reply.keys().is_sorted() {
            return Err(format!("{name}: the page is empty or out of order"));
        }
        times.push(reply.took);
    }
    progress.report(format!("{} of {entries} entries", summary(name, times)));
    Ok(())
}
