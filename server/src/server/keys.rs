//! The first access key of a folder.

use crate::failure::Failure;
use crate::folder::first_key;
use crate::folder::{self, RootKey};
use crate::input::text::unquote;
use crate::secrets::{self, GivenKeys};
use crate::settings::minio_variables::MinioVariables;
use ringfort_wire::environment::Environment;
use std::path::Path;

/// The key that the environment gives: in Ringfort's variables, or else in MinIO's.
///
/// Unless the command line `is_minio`'s, an existing store ignores another key id in MinIO's variables, which may be meant for a MinIO.
pub(super) fn given(
    data: &Path,
    variables: &mut MinioVariables,
    is_minio: bool,
) -> Result<Option<GivenKeys>, Failure> {
    if let own @ Some(_) = secrets::root_keys(&secrets::environment)? {
        return Ok(own);
    }
    let mut remaining = variables.clone();
    let mut of_minio = remaining.take_root_key();
    let kept = folder::root_key(data)?;
    if let Ok(Some(given)) = &mut of_minio
        && unquote(&given.secret_key) != given.secret_key
    {
        match &kept {
            // Earlier releases dropped the quotes, and the store's clients rely on that.
            Some(kept) if kept.secret_key == unquote(&given.secret_key) => {
                given.secret_key.clone_from(&kept.secret_key)
            }
            _ if variables.has("MINIO_ROOT_PASSWORD_FILE") => {}
            _ => tracing::warn!(
                "as in MinIO, the quotes around the root password are part of it: clients must include them"
            ),
        }
    }
    let first_id = first_key::id(data)?;
    let is_kept = |given: &GivenKeys| first_id.as_ref().is_none_or(|id| *id == given.access_key);
    let is_new = kept.is_none() && !first_key::is_made(data)?;
    match of_minio {
        Ok(Some(given)) if is_kept(&given) => {
            *variables = remaining;
            Ok(Some(given))
        }
        Ok(Some(_)) if is_minio => Err(Failure::usage(format!(
            "MINIO_ROOT_USER is not the first access key of this folder, whose name cannot change: set it to `{}`, start the \
             server, and add the other name with `ringfort key create --role admin --access-key NAME`. If a takeover ran with the \
             wrong name, see \"The wrong root user\" in the takeover's reference",
            first_id.unwrap_or_default()
        ))),
        Err(failure) if is_minio || is_new => Err(failure),
        _ => {
            if is_minio && is_new {
                tracing::warn!(
                    "there is no default key minioadmin, so one is generated: to choose it, start an empty folder with MINIO_ROOT_USER \
                     and MINIO_ROOT_PASSWORD"
                );
            }
            Ok(None)
        }
    }
}

/// The first access key: from the folder, else from the environment, else drawn. It is stored in the folder, unless it
/// was given and the master key `is_external`. `None` if the operator has taken the file away.
pub(super) fn first_access_key(
    data: &Path,
    given: Option<GivenKeys>,
    is_external: bool,
    environment: &Environment,
) -> Result<Option<RootKey>, Failure> {
    check(data, given.as_ref())?;
    if let Some(kept) = folder::root_key(data)? {
        return Ok(Some(kept));
    }
    if first_key::is_made(data)? {
        return Ok(None);
    }
    match given {
        Some(given) if is_external => Ok(Some(RootKey {
            access_key: given.access_key,
            secret_key: given.secret_key,
            is_given: true,
        })),
        given => folder::create_root_key(data, given, environment).map(Some),
    }
}

/// Keys given again must have the id of the first start: silently accepting others would lock somebody out, or in. Only the
/// catalog can tell whether their secret is a new one.
pub(super) fn check(data: &Path, given: Option<&GivenKeys>) -> Result<(), Failure> {
    let Some(given) = given else { return Ok(()) };
    if let Some(id) = first_key::id(data)?.filter(|id| *id != given.access_key) {
        return Err(Failure::usage(format!(
            "RINGFORT_ACCESS_KEY and RINGFORT_SECRET_KEY are not the first access key of this folder ({id}): unset them, and \
             create more keys with `ringfort key create`"
        )));
    }
    let is_quoted = |kept: &RootKey| {
        kept.secret_key != given.secret_key && unquote(&kept.secret_key) == given.secret_key
    };
    if folder::root_key(data)?.as_ref().is_some_and(is_quoted) {
        tracing::warn!(
            "the first secret key was stored with the quotes around it: clients must include them"
        );
    }
    Ok(())
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;

    #[test]
    fn other_keys_than_the_kept_ones_are_refused() {
        let folder = tempfile::tempdir().unwrap();
        let data = folder.path();
        let given = |access: &str| GivenKeys {
            access_key: access.to_owned(),
            secret_key: "secretone".to_owned(),
        };
        folder::create_root_key(data, Some(given("one")), &Environment::os()).unwrap();
        assert!(check(data, None).is_ok());
        assert!(check(data, Some(&given("one"))).is_ok());
        let refusal = check(data, Some(&given("two"))).unwrap_err();
        assert!(refusal.message.contains("ringfort key create"));
        assert!(!refusal.message.contains("secretone"));
    }
}
