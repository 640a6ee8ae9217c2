//! Saved connections: one file for each, in the user's configuration folder. A profile's token leaves this module only inside a client
//! of the profile's own endpoint.

use crate::failure::Failure;
use ringfort_admin_api::client::AdminClient;
use ringfort_control::file::{self, Secrecy};
use ringfort_tls::Trust;
use serde::{Deserialize, Serialize};
use std::path::PathBuf;

/// The profile of a command that names no store.
pub(crate) const DEFAULT_NAME: &str = "default";
const NAME_BYTES_MAX: usize = 64;

/// How to reach a store, and as whom.
#[derive(Serialize, Deserialize)]
pub(crate) struct Profile {
    admin_endpoint: String,
    admin_token: String,
    /// The only certificate authorities to trust; `None`: the machine's.
    ca_pem: Option<String>,
}

#[cfg(test)]
ringfort_pins::pin_json!(Profile);

impl Profile {
    pub(crate) fn new(admin_endpoint: String, admin_token: String, ca_pem: Option<String>) -> Self {
        Self {
            admin_endpoint,
            admin_token,
            ca_pem,
        }
    }

    pub(crate) fn endpoint(&self) -> &str {
        &self.admin_endpoint
    }

    pub(crate) fn has_own_ca(&self) -> bool {
        self.ca_pem.is_some()
    }

    pub(crate) fn client(&self) -> Result<AdminClient, Failure> {
        let client = AdminClient::new(&self.admin_endpoint, &self.admin_token);
        let client = client.map_err(Failure::usage)?;
        let Some(pem) = &self.ca_pem else {
            return Ok(client);
        };
        let trust = Trust::only(pem.as_bytes());
        let trust =
            trust.map_err(|unfit| Failure::usage(format!("the profile's --ca-file {unfit}")))?;
        Ok(client.trusting(trust))
    }
}

/// The folder with a user's profiles.
pub(crate) struct Profiles(PathBuf);

impl Profiles {
    /// `None`: the user has no home.
    pub(crate) fn find() -> Option<Self> {
        let folder = |name| {
            std::env::var_os(name)
                .map(PathBuf::from)
                .filter(|it| it.is_absolute())
        };
        let config = folder("XDG_CONFIG_HOME").or_else(|| Some(folder("HOME")?.join(".config")))?;
        Some(Self(config.join("ringfort/profiles")))
    }

    pub(crate) fn of_user() -> Result<Self, Failure> {
        Self::find().ok_or_else(|| {
            Failure::usage(
                "profiles need a folder: set HOME or XDG_CONFIG_HOME to an absolute path",
            )
        })
    }

    pub(crate) fn path(&self, name: &str) -> Result<PathBuf, Failure> {
        if !is_name(name) {
            return Err(Failure::usage(format!(
                "a profile's name has 1 to {NAME_BYTES_MAX} letters, digits, dots, hyphens and underscores"
            )));
        }
        Ok(self.0.join(format!("{name}.json")))
    }

    /// In alphabetical order.
    pub(crate) fn names(&self) -> Result<Vec<String>, Failure> {
        let files = file::names_in(&self.0).map_err(Failure::failed)?;
        let names = files
            .iter()
            .flatten()
            .filter_map(|it| it.to_str()?.strip_suffix(".json"));
        let mut names: Vec<_> = names.filter(|it| is_name(it)).map(str::to_owned).collect();
        names.sort();
        Ok(names)
    }

    pub(crate) fn read(&self, name: &str) -> Result<Option<Profile>, Failure> {
        let path = self.path(name)?;
        let Some(bytes) = file::read(&path).map_err(Failure::start)? else {
            return Ok(None);
        };
        let shown = path.display();
        if file::is_readable_by_others(&path).map_err(Failure::failed)? {
            anstream::eprintln!(
                "warning: other users have access to the token in {shown}: set its mode to 600"
            );
        }
        // The parser's own message may quote the token.
        serde_json::from_slice(&bytes).map(Some).map_err(|error| {
            Failure::usage(format!(
                "{shown} is damaged at line {}: run `ringfort profile create {name} --replace`",
                error.line()
            ))
        })
    }

    pub(crate) fn require(&self, name: &str) -> Result<Profile, Failure> {
        self.read(name)?.ok_or_else(|| {
            Failure::usage(format!(
                "there is no profile {name}: see `ringfort profile list`"
            ))
        })
    }

    pub(crate) fn write(&self, name: &str, profile: &Profile) -> Result<(), Failure> {
        let path = self.path(name)?;
        let text = serde_json::to_string_pretty(profile).map_err(Failure::failed)? + "\n";
        file::create_folder(&self.0).map_err(Failure::failed)?;
        file::write_durably(&path, text.as_bytes(), Secrecy::Secret).map_err(Failure::failed)
    }

    /// Gives a profile the new secret of its key, if it is for the same endpoint: another store may have a key with that id.
    /// Returns what to tell the user.
    pub(crate) fn renew(
        &self,
        name: &str,
        endpoint: &str,
        (id, secret): (&str, &str),
    ) -> Result<Option<String>, Failure> {
        let has_key = |it: &Profile| it.admin_token.starts_with(&format!("{id}:"));
        let Some(mut profile) = self.read(name)?.filter(has_key) else {
            return Ok(None);
        };
        if profile.endpoint().trim_end_matches('/') != endpoint {
            return Ok(Some(format!(
                "the profile {name} has this key for another endpoint: if that is the same store, run `ringfort profile create {name} --replace`"
            )));
        }
        profile.admin_token = format!("{id}:{secret}");
        self.write(name, &profile)?;
        Ok(Some(format!("the profile {name} has the new secret")))
    }

    /// Returns whether it existed.
    pub(crate) fn delete(&self, name: &str) -> Result<bool, Failure> {
        file::remove(&self.path(name)?).map_err(Failure::failed)
    }
}

fn is_name(name: &str) -> bool {
    let is_allowed = |it: char| it.is_ascii_alphanumeric() || ".-_".contains(it);
    (1..=NAME_BYTES_MAX).contains(&name.len()) && name.chars().all(is_allowed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_profile_stays_private_and_in_its_folder() {
        let home = tempfile::tempdir().unwrap();
        let profiles = Profiles(home.path().join("ringfort/profiles"));
        let profile = Profile::new("http://a:1".to_owned(), "s3cret".to_owned(), None);
        for name in ["", "../a", "/a", "a b", &"a".repeat(65)] {
            assert!(profiles.write(name, &profile).is_err(), "{name}");
        }
        profiles.write("prod", &profile).unwrap();
        let path = profiles.path("prod").unwrap();
        assert!(!file::is_readable_by_others(&path).unwrap());
        assert_eq!(profiles.names().unwrap(), ["prod"]);
        assert_eq!(profiles.require("prod").unwrap().endpoint(), "http://a:1");

        file::write_durably(&path, br#""s3cret""#, Secrecy::Secret).unwrap();
        assert!(
            !profiles
                .read("prod")
                .err()
                .unwrap()
                .message
                .contains("s3cret")
        );
        assert!(profiles.delete("prod").unwrap() && !profiles.delete("prod").unwrap());
    }
}
