//! Where the admin token of a folder comes from: the first start, a new value in the environment, or `ringfort cluster admin-token`.
//!
//! An environment that nobody has updated must not undo a replacement, so the folder remembers the hash of every token it has seen.

use crate::failure::Failure;
use crate::folder;
use crate::input::text::unquote;
use crate::member;
use crate::secrets;
use ringfort_admin_server::{AdminAccess, hash_token};
use ringfort_control::file::{self, Secrecy};
use ringfort_control::layout_store::look_at_layout;
use ringfort_gateway::Gateway;
use ringfort_jobs::report::{self, STALE_SECRET_JOB};
use ringfort_ring::level;
use ringfort_wire::authority::Authority;
use ringfort_wire::environment::Environment;
use ringfort_wire::identity::Identity;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::path::Path;
use tokio::sync::watch;

/// Fewer characters could be guessed.
pub const CHARS_MIN: usize = 32;
pub(crate) const HISTORY_FILE: &str = "admin-token.history";
const VARIABLE: &str = "RINGFORT_ADMIN_TOKEN";

/// The tokens that the starts of a process have seen, by their hashes in hexadecimal.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
struct TokenHistory {
    /// The token of the last start. Empty before the first.
    current: String,
    /// Whether nothing else in the folder says what that token is.
    is_only_record: bool,
    /// The tokens that were replaced, or that a start has refused.
    former: BTreeSet<String>,
    /// Whether a start has had the variable.
    has_seen_variable: bool,
}

#[cfg(test)]
ringfort_pins::pin_json!(TokenHistory);

impl TokenHistory {
    /// Without its history, a process refuses the variable's token once. That is no reason not to start.
    fn read(data: &Path) -> Self {
        let read = folder::read_json(&data.join(HISTORY_FILE));
        let read =
            read.inspect_err(|failure| tracing::warn!(%failure, "going on without this file"));
        read.ok().flatten().unwrap_or_default()
    }

    /// Notes a start with the token `kept`, and returns whether the `given` one replaces it. `is_complete`: whether the history
    /// covers every replacement that the environment could undo.
    fn start(&mut self, kept: String, given: Option<String>, is_complete: bool) -> bool {
        let can_tell = self.has_seen_variable || is_complete && !self.current.is_empty();
        self.has_seen_variable |= given.is_some();
        let last = std::mem::replace(&mut self.current, kept.clone());
        self.former
            .extend(Some(last).filter(|it| !it.is_empty() && *it != kept));

        let Some(given) = given.filter(|it| *it != kept) else {
            return false;
        };
        let is_new = can_tell && !self.former.contains(&given);
        let dead = if is_new {
            std::mem::replace(&mut self.current, given)
        } else {
            given
        };
        self.former.insert(dead);
        is_new
    }
}

/// The folder's token. A new folder gets the one in the environment, or a generated one.
pub fn read_or_create(data: &Path, environment: &Environment) -> Result<String, Failure> {
    if let Some(token) = chosen_for_new_folder(data)? {
        folder::write_admin_token(data, &token)?;
    }
    folder::admin_token(data, environment)
}

/// The hash of a server's token. If the master key `is_external`, a token from the environment stays off the disks.
pub(crate) fn of_server(
    data: &Path,
    is_external: bool,
    environment: &Environment,
) -> Result<[u8; 32], Failure> {
    let history = TokenHistory::read(data);
    let is_former = |token: &String| history.former.contains(&hex::encode(hash_token(token)));
    let given = chosen_for_new_folder(data)?.filter(|it| !is_former(it));
    let mut last = [0; 32];
    let has_last =
        history.is_only_record && hex::decode_to_slice(&history.current, &mut last).is_ok();
    replace_if_rotten(data, environment)?;
    let kept = match given {
        Some(given) if is_external => hash_token(&given),
        Some(given) => folder::write_admin_token(data, &given).map(|()| hash_token(&given))?,
        None if has_last && !folder::admin_token_path(data).exists() => last,
        None => hash_token(&folder::admin_token(data, environment)?),
    };
    settle(data, kept)
}

/// Gives a server a new token if its file has a bad sector, or is no longer text. Clients' objects must not wait
/// for an operator to do that. The last start's hash is no substitute, because a command may have replaced that token since.
fn replace_if_rotten(data: &Path, environment: &Environment) -> Result<(), Failure> {
    let path = folder::admin_token_path(data);
    let is_rotten = match file::read(&path) {
        Ok(Some(bytes)) => {
            bytes.iter().any(|it| !it.is_ascii() || *it == 0) && secrets::read_line(&path).is_err()
        }
        read => read.is_err_and(|error| folder::is_medium_error(&error)),
    };
    if is_rotten {
        tracing::error!(path = %path.display(), "the admin token is damaged, so this file gets a new one: give it to whoever used the old one");
        folder::write_admin_token(data, &folder::draw_token(environment))?;
    }
    Ok(())
}

/// Returns the hash of the token that this start uses: the environment's if that is a new one, and otherwise `kept`.
pub(crate) fn settle(data: &Path, kept: [u8; 32]) -> Result<[u8; 32], Failure> {
    // Commands read the same variable. There it may hold an operator's key, or a signed token, which must not gain all rights.
    let is_token =
        |it: &String| is_choosable(it) && !it.contains(':') && !it.starts_with("rfadmin1-");
    let given = given().filter(is_token);
    let layout = look_at_layout(data).ok().flatten();
    let is_complete = layout.is_some_and(|it| it.level >= level::KNOWN_SECRETS);
    let before = TokenHistory::read(data);
    let mut history = before.clone();
    let given_hash = given.as_deref().map(|it| hex::encode(hash_token(it)));
    let is_replaced = history.start(hex::encode(kept), given_hash, is_complete);

    let has_file = folder::admin_token_path(data).exists();
    let is_member = !data.join("server.json").exists();
    let mut hash = kept;
    if let Some(token) = given.filter(|_| is_replaced) {
        hash = hash_token(&token);
        if has_file {
            folder::write_admin_token(data, &token)?;
        }
        if is_member {
            member::exchange_admin_token(data, hash)?;
        }
        tracing::warn!("the admin token is now the new one in {VARIABLE}");
    }
    history.is_only_record = !has_file && !is_member;
    // A process must be able to start on a full disk.
    if history != before
        && let Err(failure) =
            folder::write_json(&data.join(HISTORY_FILE), &history, Secrecy::Secret)
    {
        tracing::error!(%failure, "cannot remember the admin token's hash");
    }
    Ok(hash)
}

/// Whether the history in the folder `newer` says that the token in `data` has been replaced.
pub(crate) fn is_revoked(data: &Path, newer: &Path) -> bool {
    let former = TokenHistory::read(newer).former;
    let token = secrets::read_line(&folder::admin_token_path(data));
    token.is_ok_and(|it| former.contains(&hex::encode(hash_token(&it))))
}

/// Has `doctor` say so if the environment holds another token than the one in use.
pub(crate) fn report_if_stale(
    access: &AdminAccess,
    gateway: &Gateway,
    stops: &watch::Receiver<bool>,
) {
    // Old folders hold a token with the quotes that an env file had around it.
    let is_in_use = |it: &String| {
        let spellings = [it.clone(), format!("'{it}'"), format!("\"{it}\"")];
        spellings
            .iter()
            .any(|it| hash_token(it) == access.token_hash)
    };
    if given().is_none_or(|it| is_in_use(&it)) {
        return;
    }
    let why = format!(
        "A start has not applied {VARIABLE}, because that token may have been replaced, or is not fit to be one. If the store is \
         right, correct or unset the variable, and restart. If the variable is right, run `ringfort cluster admin-token --data \
         FOLDER --admin-token-file FILE`, and restart"
    );
    tracing::warn!("{why}");
    let jobs = gateway
        .coordinator()
        .jobs()
        .for_subject(VARIABLE.to_owned());
    jobs.spawn(STALE_SECRET_JOB, stops, move || {
        let why = why.clone();
        async move {
            report::error(why);
            std::future::pending().await
        }
    });
}

/// The token in the environment. A variable that cannot be read does not stop a process that has a token.
fn given() -> Option<String> {
    let given = secrets::variable(&secrets::environment, VARIABLE);
    let given = given
        .inspect_err(|error| tracing::warn!(%error, "using the admin token of the data folder"));
    given.ok().flatten()
}

/// Whether the environment holds this token.
pub fn is_given(token: &str) -> bool {
    given().as_deref() == Some(unquote(token))
}

/// Rejects a token in the environment that a start would reject.
pub(crate) fn check(data: &Path) -> Result<(), Failure> {
    chosen_for_new_folder(data).map(drop)
}

/// The token in the environment, if the folder has none.
pub fn chosen_for_new_folder(data: &Path) -> Result<Option<String>, Failure> {
    if folder::admin_token_path(data).exists() {
        return Ok(None);
    }
    match secrets::variable(&secrets::environment, VARIABLE)? {
        Some(token) if !is_choosable(&token) => Err(Failure::usage(format!(
            "{VARIABLE} needs at least {CHARS_MIN} printable ASCII characters without spaces; if it is not set, a token is generated"
        ))),
        token => Ok(token),
    }
}

fn is_choosable(token: &str) -> bool {
    is_usable(token) && !token.contains(' ')
}

/// Whether a token is long enough, and fits in a header.
pub fn is_usable(token: &str) -> bool {
    token.len() >= CHARS_MIN && token.bytes().all(|c| c.is_ascii_graphic() || c == b' ')
}

/// Who may use the admin API of a process with this certificate.
pub(crate) fn access(token_hash: [u8; 32], identity: Option<&Identity>) -> AdminAccess {
    AdminAccess {
        token_hash,
        authority: identity.map(|identity| identity.authority().as_ref().into()),
    }
}

/// The token for a command that is given a folder: the admin token, or one that the authority in the folder signs.
pub fn of_folder(data: &Path) -> Result<String, Failure> {
    read_or_sign(data).map_err(|failure| match folder::is_on_failed_disk(data) {
        true => Failure::failed(format!(
            "the disk of {} has probably failed ({failure}). The store may still run from its other disks or nodes: repeat this \
             command with one of their folders as --data, or with --admin-endpoint and --admin-token-file. If it has no other, \
             check the disk's cable and mount, and restart the store, or else restore a backup",
            data.display()
        )),
        false => failure,
    })
}

fn read_or_sign(data: &Path) -> Result<String, Failure> {
    let path = folder::admin_token_path(data);
    if path.exists() {
        return secrets::read_line(&path);
    }
    let authority = Authority::load(data).map_err(Failure::start)?;
    match authority.zip(member::admin_token_hash(data)?) {
        Some((authority, hash)) => authority.sign_admin_token(&hash).map_err(Failure::failed),
        None => Err(Failure::usage(format!(
            "{} contains no admin token: use the folder in which the cluster was created or that of any node of the control \
             set, or give --admin-token-file. If all are lost, `ringfort cluster admin-token` sets a new token",
            data.display()
        ))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each step is a start with a variable, a start without one (`-`), or a command that sets a token (`=TOKEN`). Returns the
    /// token after each start.
    fn tokens(first: &str, steps: &str, is_complete: bool) -> String {
        let (mut history, mut kept) = (TokenHistory::default(), first.to_owned());
        let mut after = Vec::new();
        for step in steps.split(' ') {
            if let Some(token) = step.strip_prefix('=') {
                token.clone_into(&mut kept);
                continue;
            }
            let given = (step != "-").then(|| step.to_owned());
            if history.start(kept.clone(), given, is_complete) {
                step.clone_into(&mut kept);
            }
            after.push(kept.clone());
        }
        after.join(" ")
    }

    #[test]
    fn a_new_token_takes_effect_and_a_replaced_one_returns_only_by_a_command() {
        assert_eq!(tokens("a", "a b a - b", true), "a b b b b");
        assert_eq!(tokens("a", "a =b a c b", true), "a b c c");
        assert_eq!(tokens("a", "a b =a a b", true), "a b a a");
        assert_eq!(tokens("a", "- b", true), "a b");
    }

    #[test]
    fn a_folder_without_a_history_refuses_the_first_variable_that_differs() {
        assert_eq!(tokens("b", "a a c", true), "b b c");
        assert_eq!(tokens("b", "- a a c", false), "b b b c");
    }
}
