//! An alias is a URL with a key: `http://KEY:SECRET@HOST`. It comes from `MC_HOST_NAME`, or from a private file of its own.
//!
//! Health checks run `alias set` and `ready` in the server's container. There, neither depends on what the alias says.

use super::{Line, Outcome};
use crate::commands::ready::has_local_server;
use ringfort_control::file::{self, Secrecy};
use ringfort_remote::{RemoteConfig, RemoteError, RemoteStore};
use ringfort_wire::environment::Environment;
use std::env::var;
use std::path::PathBuf;
use std::sync::Arc;

/// How often to try a server that starts in this container. Each try takes a few seconds.
const LOCAL_TRIES: u32 = 15;

/// Whether `mc ready` with these arguments means the server of an alias, as opposed to the one in this container.
pub(crate) fn names_another_server(arguments: &[String]) -> bool {
    let line = Line::parse(arguments);
    matches!(line.words[..], [_, name] if find(&line, name).is_ok()) && !has_local_server()
}

pub(super) async fn set(line: &Line<'_>, name: &str, url: &str, key: &[&str]) -> Outcome {
    let [id, secret] = [0, 1].map(|at| key.get(at).copied().unwrap_or_default());
    let alias = url.replacen("://", &format!("://{id}:{secret}@"), 1);
    let is_local = has_local_server();
    if !is_local {
        let store = open(line, &alias)?;
        // As in the real mc. Scripts repeat this command until the server is up.
        if !line.has("api") && !secret.is_empty() {
            wait(&store, 1).await?;
        }
    }
    let path = path(line, name);
    let saved = file::create_folder(path.parent().unwrap_or(&path))
        .and_then(|()| file::write_durably(&path, alias.as_bytes(), Secrecy::Secret));
    match saved.map_err(|why| format!("{why}: set MC_CONFIG_DIR to a writable folder")) {
        Ok(()) => outln!("The alias {name} is saved."),
        Err(why) if is_local => errln!("mc: {why}"),
        Err(why) => return Err(why.into()),
    }
    Ok(())
}

/// Returns the server of `ALIAS` or `ALIAS/…`, once it serves.
pub(super) async fn connect(line: &Line<'_>, target: &str) -> Outcome<RemoteStore> {
    let store = open(line, &find(line, target)?)?;
    let tries = match line.words[0] {
        "ready" => u32::MAX,
        _ if has_local_server() => LOCAL_TRIES,
        _ => 1,
    };
    match wait(&store, tries).await {
        // `ready` needs no key, and the other commands will report the refusal of their own request.
        Ok(()) | Err(RemoteError::Refused { .. }) => Ok(store),
        Err(error) => Err(error.into()),
    }
}

/// Checks the key. A 503 does not count as a try, because a takeover can last for hours. The client pauses between its requests.
async fn wait(store: &RemoteStore, mut tries: u32) -> Result<(), RemoteError> {
    loop {
        match store.list_buckets().await {
            Err(RemoteError::Unavailable(why)) if why.starts_with("503 ") || tries > 1 => {
                errln!("mc: waiting for the server: {why}");
                tries = tries.saturating_sub(1);
            }
            Err(RemoteError::Refused { code, .. }) if code == "AccessDenied" => return Ok(()),
            outcome => return outcome.map(drop),
        }
    }
}

fn find(line: &Line<'_>, target: &str) -> Outcome<String> {
    let name = target.split('/').next().unwrap_or(target);
    var(format!("MC_HOST_{name}")).or_else(|_| {
        let unknown = format!("there is no alias {name}: run `mc alias set` first");
        let saved = file::read(&path(line, name))?.ok_or(unknown)?;
        Ok(String::from_utf8(saved)?)
    })
}

fn path(line: &Line<'_>, name: &str) -> PathBuf {
    let folder = match line.value("C") {
        "" => var("MC_CONFIG_DIR").unwrap_or(var("HOME").unwrap_or_default() + "/.mc"),
        named => named.to_owned(),
    };
    PathBuf::from(folder).join(format!("alias-{}", hex::encode(name.trim_end_matches('/'))))
}

fn open(line: &Line<'_>, alias: &str) -> Result<RemoteStore, RemoteError> {
    let (scheme, rest) = alias.split_once("://").unwrap_or_default();
    let (key, host) = rest.rsplit_once('@').unwrap_or(("", rest));
    let (id, secret) = key.split_once(':').unwrap_or_default();
    let region = Some(line.value("region")).filter(|it| !it.is_empty());
    let config = RemoteConfig::new(&format!("{scheme}://{host}"), region, id, secret);
    RemoteStore::connect(config, None, None, Arc::new(|| Environment::os().now_ms()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use hyper::body::Bytes;
    use ringfort_http_client::{HttpClient, Limits, ResponseFuture};
    use tokio::time::{Duration, Instant};

    /// Answers with `status` until it `opens`.
    struct Starting {
        status: u16,
        opens: Instant,
    }

    impl HttpClient for Starting {
        fn send(&self, _: hyper::Request<Bytes>, _: Limits) -> ResponseFuture<'_> {
            let status = if Instant::now() < self.opens {
                self.status
            } else {
                200
            };
            let body = Bytes::from("<ListAllMyBucketsResult></ListAllMyBucketsResult>");
            let response = hyper::Response::builder().status(status).body(body);
            Box::pin(async { Ok(response.unwrap()) })
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_script_waits_out_a_takeover_but_no_other_failure() {
        for (status, goes_on) in [(503, true), (502, false), (403, false)] {
            let opens = Instant::now() + Duration::from_mins(10);
            let config = RemoteConfig::new("http://store.test", None, "key", "secret");
            let server = Arc::new(Starting { status, opens });
            let store = RemoteStore::new(config, server, Arc::new(|| 0)).unwrap();
            assert_eq!(wait(&store, 1).await.is_ok(), goes_on, "{status}");
        }
    }
}
