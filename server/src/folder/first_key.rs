//! The first access key reaches the catalog despite crashes: it is saved in the folder before it is proposed, a retry
//! proposes the same key, and a marker file says when it is done. So an operator may delete it later.

use crate::failure::Failure;
use crate::folder::{self, RootKey, leading_slash};
use ringfort_catalog::audit::AuditEvent;
use ringfort_catalog::{Catalog, CatalogError, NewKey, Role};
use ringfort_control::file::{self, FileError, Secrecy};
use ringfort_coordinator::WriteError;
use ringfort_kms::KmsError;
use ringfort_wire::blocking::wait_in_place;
use std::path::Path;
use std::time::Duration;

/// The account of the first key.
pub(crate) const ROOT_ACCOUNT: &str = "root";
const MARK: &str = "root-key.made";
const AGAIN_AFTER: Duration = Duration::from_millis(250);

/// Whether the first key, or the rule that precedes it, still has to reach the catalog.
pub(crate) fn is_owed(folder: &Path) -> Result<bool, Failure> {
    Ok(leading_slash::is_owed(folder)? || !is_made(folder)? && folder::root_key(folder)?.is_some())
}

/// Whether it has reached the catalog.
pub(crate) fn is_made(folder: &Path) -> Result<bool, Failure> {
    Ok(read_mark(folder)?.is_some())
}

/// Its id, if the folder knows it. An empty marker names none.
pub(crate) fn id(folder: &Path) -> Result<Option<String>, Failure> {
    if let Some(kept) = folder::root_key(folder)? {
        return Ok(Some(kept.access_key));
    }
    let id = read_mark(folder)?.and_then(|it| String::from_utf8(it).ok());
    Ok(id.filter(|it| !it.is_empty()))
}

fn read_mark(folder: &Path) -> Result<Option<Vec<u8>>, Failure> {
    match wait_in_place(|| file::read(&folder.join(MARK))) {
        // A marker with a bad sector is still there. Only the key's id is lost.
        Err(FileError::Io {
            what: "read",
            source,
            ..
        }) if ringfort_os::may_be_medium_error(&source) => Ok(Some(Vec::new())),
        read => read.map_err(Failure::start),
    }
}

/// Notes that the key with this id is in the catalog.
pub(super) fn write_mark(folder: &Path, id: &str) -> Result<(), Failure> {
    wait_in_place(|| file::write_durably(&folder.join(MARK), id.as_bytes(), Secrecy::Plain))
        .map_err(Failure::failed)
}

/// As [`propose`], with the key that the folder keeps. A cluster's first key is no operator.
pub(crate) async fn propose_kept(folder: &Path, catalog: &Catalog) -> Result<(), Failure> {
    leading_slash::propose_kept(folder, catalog).await?;
    if is_made(folder)? {
        return Ok(());
    }
    let key = wait_in_place(|| folder::root_key(folder))?;
    propose(folder, key.as_ref(), false, catalog).await
}

/// Proposes the folder's first key until a quorum has it; it is safe to cancel: the next start continues.
pub(crate) async fn propose(
    folder: &Path,
    key: Option<&RootKey>,
    is_operator: bool,
    catalog: &Catalog,
) -> Result<(), Failure> {
    let (Some(key), false) = (key, is_made(folder)?) else {
        return Ok(());
    };
    let mut last = String::new();
    loop {
        match catalog.create_first_key(spec(key), is_operator).await {
            Ok(()) => break,
            Err(error @ (CatalogError::KeyExists | CatalogError::Invalid(_))) => {
                return Err(Failure::failed(format!(
                    "cannot create the first access key {}: {error}",
                    key.access_key
                )));
            }
            Err(error) => {
                // While a cluster forms, the same error comes many times a second. Log it only when it changes.
                let why = error.to_string();
                if why != last {
                    match error {
                        CatalogError::Write(WriteError::Full) => tracing::warn!(
                            "the disks are too full to create the first access key: free some space, or lower --disk-reserve-mib"
                        ),
                        CatalogError::Kms(KmsError::KeyMissing(_) | KmsError::Unavailable(_)) => {
                            tracing::info!(%why, "waiting for the master key to seal the first access key")
                        }
                        _ => {
                            tracing::info!(%why, "waiting for a quorum to create the first access key")
                        }
                    }
                    last = why;
                }
                tokio::time::sleep(AGAIN_AFTER).await;
            }
        }
    }
    write_mark(folder, &key.access_key)?;
    catalog.audit_log().record(&AuditEvent {
        by: "first start",
        account: ROOT_ACCOUNT,
        action: "CreateAccessKey",
        what: &key.access_key,
        value: Role::Admin.name(),
        ..AuditEvent::default()
    });
    Ok(())
}

fn spec(key: &RootKey) -> NewKey {
    NewKey {
        id: Some(key.access_key.clone()),
        secret: Some(key.secret_key.clone()),
        name: "root".to_owned(),
        role: Role::Admin,
        buckets: None,
        owner: Some(ROOT_ACCOUNT.to_owned()),
    }
}
