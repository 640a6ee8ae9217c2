//! `ringfort cluster admin-token`. It needs only access to the folder, so that a lost token can be replaced, too.

use crate::failure::Failure;
use crate::folder;
use crate::secrets;
use crate::settings::{data_folder, whole_folders};
use clap::Args;
use ringfort_admin_server::hash_token;
use ringfort_server::folder::admin_token::{CHARS_MIN, is_usable};
use ringfort_server::member;
use ringfort_server::server;
use ringfort_wire::environment::Environment;
use std::path::PathBuf;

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

/// Replaces the token of a folder.
pub(crate) fn replace_token(args: &AdminTokenArgs) -> Result<(), Failure> {
    let named = whole_folders(&args.data);
    let (homes, missing) = server::all_homes(&named).unwrap_or_default();
    let data = &data_folder(homes.first().or(named.first()))?;
    let token = match &args.admin_token_file {
        Some(path) => secrets::read_secret(path)?,
        None => folder::draw_token(&Environment::os()),
    };
    if !is_usable(&token) {
        return Err(Failure::usage(format!(
            "an admin token needs at least {CHARS_MIN} characters, all printable ASCII; without --admin-token-file, one is generated"
        )));
    }
    // `ringfort server` reads only the token file, so it has no stored hash to replace.
    if !data.join("server.json").exists() {
        member::exchange_admin_token(data, hash_token(&token))?;
    }
    folder::write_admin_token(data, &token)?;
    for copy in homes.iter().skip(1) {
        if let Err(error) = folder::write_admin_token(copy, &token) {
            errln!("warning: a copy keeps the old token: {error}");
        }
    }
    for home in missing {
        errln!(
            "warning: {} is missing and may return with the old token: run this command again when it is back",
            home.display()
        );
    }
    let file = folder::admin_token_path(data);
    outln!(
        "The new admin token is in {file}. This process uses it from its next start.\n\
         Give every other process of the cluster the same token, then restart them one after the other:\n\n  ringfort \
         cluster admin-token --data FOLDER --admin-token-file {file}",
        file = file.display()
    );
    Ok(())
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;
    use ringfort_ring::id::ClusterId;
    use ringfort_server::member::Membership;
    use ringfort_wire::message::Role;

    #[test]
    fn a_lost_token_is_replaced_by_whoever_has_the_folder() {
        let folder = tempfile::tempdir().unwrap();
        let data = folder.path().to_owned();
        let args = |data: &std::path::Path, file: Option<PathBuf>| AdminTokenArgs {
            data: vec![data.to_owned(), PathBuf::from("further")],
            admin_token_file: file,
        };
        assert!(replace_token(&args(&data, None)).is_err());
        let cluster = ClusterId::from_u128(1);
        let member = Membership::new(cluster, Role::Gateway, Vec::new(), [3; 32]);
        member.save(&data).unwrap();
        replace_token(&args(&data, None)).unwrap();
        let file = crate::folder::admin_token_path(&data);
        let token = secrets::read_line(&file).unwrap();
        let kept = |data| member::load(data, Role::Gateway).unwrap().unwrap();
        assert_eq!(kept(&data).admin_token_hash().unwrap(), hash_token(&token));
        let given = tempfile::tempdir().unwrap();
        let exchange_for = |text: String| {
            folder::write_admin_token(given.path(), &text).unwrap();
            replace_token(&args(&data, Some(folder::admin_token_path(given.path()))))
        };
        assert!(exchange_for(format!("\u{feff}'{token}'\r")).is_ok());
        assert!(exchange_for(format!("{token}é")).is_err());
        assert_eq!(kept(&data).admin_token_hash().unwrap(), hash_token(&token));
        // The same token file gives another process the same token.
        let other = tempfile::tempdir().unwrap();
        member.save(other.path()).unwrap();
        replace_token(&args(other.path(), Some(file))).unwrap();
        assert_eq!(kept(other.path()), kept(&data));
    }
}
