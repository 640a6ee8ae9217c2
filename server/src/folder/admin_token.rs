//! Where the admin token of a folder comes from: the first start, or `ringfort cluster admin-token`.

use crate::failure::Failure;
use crate::folder;
use crate::input::text::unquote;
use crate::member;
use crate::secrets;
use ringfort_admin_server::AdminAccess;
use ringfort_wire::authority::Authority;
use ringfort_wire::environment::Environment;
use ringfort_wire::identity::Identity;
use std::path::Path;

/// Fewer characters could be guessed.
pub const CHARS_MIN: usize = 32;
const VARIABLE: &str = "RINGFORT_ADMIN_TOKEN";

/// The folder's token. A new folder gets the one in the environment, or a generated one.
pub fn read_or_create(data: &Path, environment: &Environment) -> Result<String, Failure> {
    if let Some(token) = chosen_for_new_folder(data)? {
        folder::write_admin_token(data, &token)?;
    }
    let token = folder::admin_token(data, environment)?;
    match secrets::variable(&secrets::environment, VARIABLE) {
        Ok(Some(given)) if given != unquote(&token) => tracing::warn!(
            "ignoring {VARIABLE}, because the data folder has another admin token: replace it with `ringfort cluster admin-token`"
        ),
        Ok(_) => {}
        Err(error) => tracing::warn!(%error, "using the admin token of the data folder"),
    }
    Ok(token)
}

/// Whether the environment holds this token.
pub fn is_given(token: &str) -> bool {
    let given = secrets::variable(&secrets::environment, VARIABLE);
    given.is_ok_and(|given| given.as_deref() == Some(unquote(token)))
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
        Some(token) if !is_usable(&token) || token.contains(' ') => Err(Failure::usage(format!(
            "{VARIABLE} needs at least {CHARS_MIN} printable ASCII characters without spaces; if it is not set, a token is generated"
        ))),
        token => Ok(token),
    }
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
