//! The image's `mc`: the commands of the usual set-up scripts, sent to the server of their alias.
//!
//! Scripts run again at every start, so a repeated command ends as in the real `mc`. Each waits while the server answers 503, and
//! exits with 1 if it fails. Other commands and flags exit with 2, before anything is sent.

mod alias;
mod line;
mod ls;

use crate::failure::Failure;
use hyper::Method;
use line::Line;
use ringfort_minio::admin::{HEADER_BYTES, encrypt};
use ringfort_remote::{RemoteError, RemoteStore};
use ringfort_wire::environment::Environment;
use serde_json::{Value, json};

pub(crate) use alias::names_another_server;

const UNSUPPORTED: &str = "this image's mc is a stand-in that runs only `alias set`, `config host add`, `ready`, `ls`, `mb`, \
    `version enable`, `anonymous set`, `admin user add`, `admin user svcacct add`, `admin policy create` and `admin policy attach`, \
    with their usual arguments and flags. For more, \
    mount the real mc at /usr/local/bin/mc, or declare buckets, users and policies in a file for `ringfort apply`";
const ACCESS: [&str; 5] = ["download", "none", "private", "public", "upload"];

type Outcome<T = ()> = Result<T, Box<dyn std::error::Error>>;

/// Runs the arguments after the program's name.
pub(crate) async fn run(arguments: &[String]) -> Result<(), Failure> {
    let line = &Line::parse(arguments);
    let outcome = match line.words[..] {
        ["alias", "set", name, url, ref key @ ..]
        | ["config", "host", "add", name, url, ref key @ ..] => {
            alias::set(line, name, url, key).await
        }
        ["ready" | "ping", name] => alias::connect(line, name).await.map(drop),
        _ if line.has_unknown_flag() => return Err(Failure::usage(UNSUPPORTED)),
        [] if line.has("v") => {
            outln!(
                "mc version {} (Ringfort's stand-in)",
                env!("CARGO_PKG_VERSION")
            );
            Ok(())
        }
        ["ls", target] => ls::run(line, target).await,
        ["mb", _, ..] => make_buckets(line).await,
        ["version", "enable", target] => enable_versioning(line, target).await,
        ["admin", "user", "svcacct", "add", name, user] => {
            add_service_account(line, name, user).await
        }
        ["anonymous" | "policy", "set", access, target] | ["policy", access, target]
            if ACCESS.contains(&access) =>
        {
            set_access(line, access, target).await
        }
        ["admin", "user", "add", _, user, secret] => add_user(line, user, secret).await,
        ["admin", "policy", "create", _, name, file] => create_policy(line, name, file).await,
        ["admin", "policy", "attach", _, ref names @ ..] => attach(line, names).await,
        _ => return Err(Failure::usage(UNSUPPORTED)),
    };
    outcome.map_err(Failure::failed)
}

/// The bucket and the prefix of `ALIAS/BUCKET/PREFIX`.
fn bucket_and_prefix(target: &str) -> Outcome<(&str, &str)> {
    let mut parts = target.splitn(3, '/').skip(1);
    let bucket = parts.next().filter(|it| !it.is_empty());
    let bucket = bucket.ok_or("name a bucket as ALIAS/BUCKET")?;
    Ok((bucket, parts.next().unwrap_or_default()))
}

/// A bucket that fails does not stop the others.
async fn make_buckets(line: &Line<'_>) -> Outcome {
    let mut outcome = Ok(());
    for target in &line.words[1..] {
        if let Err(why) = make_bucket(line, target).await {
            errln!("mc: cannot create {target}: {why}");
            outcome = Err("not every bucket was created".into());
        }
    }
    outcome
}

async fn make_bucket(line: &Line<'_>, target: &str) -> Outcome {
    let (bucket, folder) = bucket_and_prefix(target)?;
    let store = alias::connect(line, target).await?;
    // CreateBucket would succeed a second time, but scripts such as `mc mb … && …` rely on MinIO's refusal.
    match store.bucket_setting(bucket, "location").await {
        Err(RemoteError::Refused { .. }) => store.create_bucket(bucket, line.has("l")).await?,
        Err(error) => return Err(error.into()),
        Ok(_) if line.has("p") || !folder.is_empty() => {}
        Ok(_) => return Err("it already exists, and you already own it".into()),
    }
    if !folder.is_empty() {
        let path = format!("{bucket}/{}/", folder.trim_end_matches('/'));
        store.send(Method::PUT, &path, &[], Vec::new()).await?;
    }
    if line.has("with-versioning") {
        store.enable_versioning(bucket).await?;
    }
    outln!("The bucket {target} is ready.");
    Ok(())
}

async fn enable_versioning(line: &Line<'_>, target: &str) -> Outcome {
    let (bucket, _) = bucket_and_prefix(target)?;
    let store = alias::connect(line, target).await?;
    store.enable_versioning(bucket).await?;
    outln!("{target} versioning is enabled");
    Ok(())
}

async fn set_access(line: &Line<'_>, access: &str, target: &str) -> Outcome {
    let (bucket, prefix) = bucket_and_prefix(target)?;
    let grant = ringfort_setup::anonymous_policy(bucket, access);
    // Current releases of mc ignore `policy set`, so such a script may never have opened anything.
    if line.words[0] == "policy" && grant.is_some() {
        errln!(
            "mc: `mc policy` opens nothing, as in current releases of mc. To open {target}, use `mc anonymous set`"
        );
        return Ok(());
    }
    let store = alias::connect(line, target).await?;
    let current = store.minio_policy(bucket).await?;
    let current = current.map_or(Ok(Value::Null), |it| serde_json::from_slice(&it))?;
    let (method, body) = match ringfort_minio::set_anonymous(current, bucket, prefix, grant) {
        Some(policy) => (Method::PUT, policy.to_string().into_bytes()),
        None => (Method::DELETE, Vec::new()),
    };
    store.send(method, bucket, &[("policy", "")], body).await?;
    outln!("The anonymous rule for {target} is `{access}`. Other rules of the bucket still apply.");
    Ok(())
}

async fn add_user(line: &Line<'_>, user: &str, secret: &str) -> Outcome {
    let store = alias::connect(line, line.words[3]).await?;
    let body = encrypted(&store, &json!({"secretKey": secret, "status": "enabled"}))?;
    let (path, query) = ("minio/admin/v3/add-user", [("accessKey", user)]);
    store.send(Method::PUT, path, &query, body).await?;
    outln!("The user {user} is ready.");
    Ok(())
}

async fn add_service_account(line: &Line<'_>, name: &str, user: &str) -> Outcome {
    /// Completes a time that ends after the day, the minute or the second.
    const MIDNIGHT: &str = "0000-00-00T00:00:00Z";

    let mut policy = Value::Null;
    if !line.value("policy").is_empty() {
        let text = crate::input::text::read("policy", line.value("policy").as_ref());
        policy = serde_json::from_str(&text.map_err(|it| it.message)?)?;
        // The server takes an empty policy for all of the user's rights.
        policy
            .pointer("/Statement/0")
            .ok_or("the policy has no list of statements")?;
    }
    let given_or_drawn = |flag, length| {
        let mut random = vec![0; length];
        Environment::os().fill(&mut random);
        let given = Some(line.value(flag).to_owned()).filter(|it| !it.is_empty());
        given.unwrap_or_else(|| hex::encode_upper(random))
    };
    let (id, secret) = (
        given_or_drawn("access-key", 10),
        given_or_drawn("secret-key", 20),
    );
    let expiry = Some(line.value("expiry")).filter(|it| !it.is_empty());
    let expiry = expiry.map(|it| [it, MIDNIGHT.get(it.len()..).unwrap_or_default()].concat());
    let request = json!({
        "targetUser": user, "accessKey": id, "secretKey": secret, "policy": policy, "expiration": expiry,
        "name": line.value("name"), "description": line.value("description"),
    });

    let store = alias::connect(line, name).await?;
    let (path, body) = (
        "minio/admin/v3/add-service-account",
        encrypted(&store, &request)?,
    );
    store.send(Method::PUT, path, &[], body).await?;
    let expiry = expiry.as_deref().unwrap_or("no-expiry");
    outln!("Access Key: {id}\nSecret Key: {secret}\nExpiration: {expiry}");
    Ok(())
}

async fn create_policy(line: &Line<'_>, name: &str, file: &str) -> Outcome {
    let policy = crate::input::text::read("policy", file.as_ref()).map_err(|it| it.message)?;
    let store = alias::connect(line, line.words[3]).await?;
    let (path, query) = ("minio/admin/v3/add-canned-policy", [("name", name)]);
    store.send(Method::PUT, path, &query, policy.into()).await?;
    outln!("The policy {name} is ready.");
    Ok(())
}

async fn attach(line: &Line<'_>, names: &[&str]) -> Outcome {
    let store = alias::connect(line, line.words[3]).await?;
    let request = json!({"policies": names, "user": line.value("u"), "group": line.value("g")});
    let body = encrypted(&store, &request)?;
    let path = "minio/admin/v3/idp/builtin/policy/attach";
    match store.send(Method::POST, path, &[], body).await {
        Err(RemoteError::Refused { code, .. }) if code.ends_with("ChangeAlreadyApplied") => {}
        outcome => outcome?,
    }
    outln!("Attached: {}.", names.join(", "));
    Ok(())
}

fn encrypted(store: &RemoteStore, document: &Value) -> Outcome<Vec<u8>> {
    let mut random = [0; HEADER_BYTES];
    Environment::os().fill(&mut random);
    let body = encrypt(store.secret_key(), random, document.to_string().as_bytes());
    Ok(body.ok_or("the request cannot be encrypted")?)
}
