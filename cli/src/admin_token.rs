//! Where the admin token of a folder comes from: the first start, or `ringfort cluster admin-token`. Replacing it needs only access
//! to the folder, so that a lost token can be replaced, too.

use crate::failure::Failure;
use crate::input::text::unquote;
use crate::settings::whole_folders;
use crate::{folder, member, node, secrets};
use clap::Args;
use ringfort_admin_server::{AdminAccess, hash_token};
use ringfort_wire::authority::Authority;
use ringfort_wire::environment::Environment;
use ringfort_wire::identity::Identity;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

/// Fewer characters could be guessed.
const CHARS_MIN: usize = 32;
const VARIABLE: &str = "RINGFORT_ADMIN_TOKEN";

/// Whose token, and which.
#[derive(Args)]
pub(crate) struct AdminTokenArgs {
    /// The data folder of a node, a gateway or `ringfort server`
    #[arg(long, env = "RINGFORT_DATA", value_delimiter = ',', required = true)]
    data: Vec<PathBuf>,
    /// A file that contains the new token [default: one is generated]
    #[arg(long, env = "RINGFORT_ADMIN_TOKEN_FILE")]
    admin_token_file: Option<PathBuf>,
}

/// The folder's token. A new folder gets the one in the environment, or a generated one.
pub(crate) fn read_or_create(data: &Path, environment: &Environment) -> Result<String, Failure> {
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
pub(crate) fn is_given(token: &str) -> bool {
    let given = secrets::variable(&secrets::environment, VARIABLE);
    given.is_ok_and(|given| given.as_deref() == Some(unquote(token)))
}

/// Rejects a token in the environment that a start would reject.
pub(crate) fn check(data: &Path) -> Result<(), Failure> {
    chosen_for_new_folder(data).map(drop)
}

fn chosen_for_new_folder(data: &Path) -> Result<Option<String>, Failure> {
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

fn is_usable(token: &str) -> bool {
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
pub(crate) fn of_folder(data: &Path) -> Result<String, Failure> {
    let path = folder::admin_token_path(data);
    if path.exists() {
        return secrets::read_secret(&path);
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

/// Replaces the token of a folder.
pub(crate) fn exchange(args: &AdminTokenArgs) -> Result<ExitCode, Failure> {
    // The first folder of a store has the token.
    let data = &node::data_folder(whole_folders(&args.data).first())?;
    let token = match &args.admin_token_file {
        Some(path) => unquote(&secrets::read_secret(path)?).to_owned(),
        None => folder::draw_token(&Environment::os()),
    };
    if !is_usable(&token) {
        return Err(Failure::usage(format!(
            "an admin token needs at least {CHARS_MIN} characters, all printable ASCII; without --admin-token-file, one is generated"
        )));
    }
    // `ringfort server` goes by the file alone.
    if !data.join("server.json").exists() {
        member::exchange_admin_token(data, hash_token(&token))?;
    }
    folder::write_admin_token(data, &token)?;
    let file = folder::admin_token_path(data);
    anstream::println!(
        "The new admin token is in {file}. This process uses it from its next start.\n\
         Give every other process of the cluster the same token, then restart them one after the other:\n\n  ringfort \
         cluster admin-token --data FOLDER --admin-token-file {file}",
        file = file.display()
    );
    Ok(ExitCode::SUCCESS)
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;
    use crate::member::Membership;
    use ringfort_ring::id::ClusterId;
    use ringfort_wire::message::Role;

    #[test]
    fn a_lost_token_is_replaced_by_whoever_has_the_folder() {
        let folder = tempfile::tempdir().unwrap();
        let data = folder.path().to_owned();
        let args = |data: &std::path::Path, file: Option<PathBuf>| AdminTokenArgs {
            data: vec![data.to_owned(), PathBuf::from("further")],
            admin_token_file: file,
        };
        assert!(exchange(&args(&data, None)).is_err());
        let cluster = ClusterId::from_u128(1);
        let member = Membership::new(cluster, Role::Gateway, Vec::new(), [3; 32]);
        member.save(&data).unwrap();
        exchange(&args(&data, None)).unwrap();
        let file = crate::folder::admin_token_path(&data);
        let token = secrets::read_secret(&file).unwrap();
        let kept = |data| member::load(data, Role::Gateway).unwrap().unwrap();
        assert_eq!(kept(&data).admin_token_hash().unwrap(), hash_token(&token));
        let given = tempfile::tempdir().unwrap();
        let exchange_for = |text: String| {
            folder::write_admin_token(given.path(), &text).unwrap();
            exchange(&args(&data, Some(folder::admin_token_path(given.path()))))
        };
        assert!(exchange_for(format!("\u{feff}'{token}'\r")).is_ok());
        assert!(exchange_for(format!("{token}é")).is_err());
        assert_eq!(kept(&data).admin_token_hash().unwrap(), hash_token(&token));
        // The next process gets the same.
        let other = tempfile::tempdir().unwrap();
        member.save(other.path()).unwrap();
        exchange(&args(other.path(), Some(file))).unwrap();
        assert_eq!(kept(other.path()), kept(&data));
    }
}
