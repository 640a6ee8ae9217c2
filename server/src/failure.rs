//! How a command fails: an exit code for scripts and a sentence for people.

use ringfort_admin_api::client::AdminError;
use ringfort_admin_api::step::{Step, advised};
use std::error::Error;
use std::{fmt, io};

/// Exit codes. 0 is success; 2 is also what the parser of the command line uses.
pub const FAILED: u8 = 1;
/// The command line, a setting or a folder is not right: nothing was started.
pub const USAGE: u8 = 2;
/// A second signal ended the process before it had finished draining.
pub const CUT_SHORT: u8 = 3;
/// An import or a restore may have left something out, and its report says what.
pub const INCOMPLETE: u8 = 4;

/// What to say if the process that was asked does not know the request.
pub const OLDER_RELEASE: &str = "the process at the admin endpoint runs an older release: upgrade it, or set --admin-endpoint to another";

/// A command's bad end.
#[derive(Clone, Debug, PartialEq, Eq, derive_more::Display)]
#[display("{message}")]
pub struct Failure {
    /// The exit code.
    pub code: u8,
    /// What is wrong and what to do.
    pub message: String,
    /// What to do, in order. `message` contains their text.
    pub steps: Vec<Step>,
}

impl Failure {
    /// Something did not work.
    pub fn failed(message: impl fmt::Display) -> Self {
        Self {
            code: FAILED,
            message: message.to_string(),
            steps: Vec::new(),
        }
    }

    /// A folder, a file or an address that does not serve: 1 where the system refused it, for that may pass and another start
    /// may help; 2 where what lies there is wrong.
    pub fn start(error: impl Error + 'static) -> Self {
        let mut cause: Option<&(dyn Error + 'static)> = Some(&error);
        while let Some(found) = cause {
            if found.is::<io::Error>() {
                return Self::failed(error);
            }
            cause = found.source();
        }
        Self::usage(error)
    }

    /// Adds what to do, also to the message.
    #[must_use]
    pub fn with_steps(mut self, steps: Vec<Step>) -> Self {
        self.message = advised(&self.message, &steps);
        self.steps.extend(steps);
        self
    }

    /// Something was asked for that cannot be.
    pub fn usage(message: impl fmt::Display) -> Self {
        Self {
            code: USAGE,
            message: message.to_string(),
            steps: Vec::new(),
        }
    }
}

impl From<AdminError> for Failure {
    fn from(error: AdminError) -> Self {
        match error {
            AdminError::Refused { problem, .. }
                if ["NoSuchRoute", "MethodNotAllowed"].contains(&problem.code.as_str()) =>
            {
                Self::failed(OLDER_RELEASE)
            }
            AdminError::Refused { ref problem, .. } => Self {
                steps: problem.steps.clone(),
                ..Self::failed(&error)
            },
            error => Self::failed(error),
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;
    use ringfort_control::authority::{Authority, AuthorityError};
    use ringfort_control::file::{self, Secrecy};

    #[test]
    fn what_the_system_refuses_may_pass_and_what_is_wrong_does_not() {
        let folder = tempfile::tempdir().unwrap();
        let state = folder.path().join("authority.state");
        file::create_folder(&state).unwrap();
        let refused = Authority::exists(folder.path()).unwrap_err();
        assert_eq!(Failure::start(AuthorityError::from(refused)).code, FAILED);
        let other = folder.path().join("other");
        file::create_folder(&other).unwrap();
        file::write_durably(&other.join("authority.crt"), b"rot", Secrecy::Plain).unwrap();
        let wrong = ringfort_wire::authority::Authority::load(&other).unwrap_err();
        assert_eq!(Failure::start(wrong).code, USAGE);
    }
}
