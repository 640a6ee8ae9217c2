//! The role of an access key. What it allows is decided in `ringfort_access::authorization`.

use serde::{Deserialize, Serialize};

/// What a key may do with the buckets that it is valid for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize, strum::IntoStaticStr)]
#[strum(serialize_all = "kebab-case", const_into_str)]
pub enum Role {
    /// Everything.
    Admin,
    /// Read and write objects, create and remove buckets.
    ReadWrite,
    /// Read and list.
    ReadOnly,
    /// What the policies of its [`super::Principal`] allow.
    ByPolicy,
}

impl Role {
    /// Parses the name of a role that can be given to a key: `admin`, `read-write` or `read-only`.
    pub fn from_name(name: &str) -> Option<Self> {
        [Self::Admin, Self::ReadWrite, Self::ReadOnly]
            .into_iter()
            .find(|role| role.name() == name)
    }

    /// The name in the admin API and in tables.
    pub const fn name(self) -> &'static str {
        self.into_str()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_role_has_one_name() {
        for role in [Role::Admin, Role::ReadWrite, Role::ReadOnly] {
            assert_eq!(Role::from_name(role.name()), Some(role));
        }
        assert_eq!(Role::from_name("root"), None);
    }
}
