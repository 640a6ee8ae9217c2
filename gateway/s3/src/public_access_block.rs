//! The public access block of a bucket
//! (<https://docs.aws.amazon.com/AmazonS3/latest/userguide/access-control-block-public-access.html>).

use serde::{Deserialize, Serialize};

/// The kinds of public access that a bucket blocks, whatever its policy and ACLs allow.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(into = "u8", try_from = "u8")]
pub struct PublicAccessBlock {
    /// Setting a public ACL is refused.
    pub block_acls: bool,
    /// Public ACLs grant nothing.
    pub ignore_acls: bool,
    /// Setting a public policy is refused.
    pub block_policy: bool,
    /// If the bucket's policy is public, it takes effect only for the owner's account, and grants nothing to anyone else.
    pub restrict: bool,
}

impl PublicAccessBlock {
    /// Returns the four settings in the order of the struct's fields.
    pub const fn all(self) -> [bool; 4] {
        [
            self.block_acls,
            self.ignore_acls,
            self.block_policy,
            self.restrict,
        ]
    }
}

/// The stored form: one bit per setting.
impl From<PublicAccessBlock> for u8 {
    fn from(block: PublicAccessBlock) -> Self {
        let all = block.all().into_iter().enumerate();
        all.fold(0, |bits, (index, is_on)| bits | Self::from(is_on) << index)
    }
}

impl TryFrom<u8> for PublicAccessBlock {
    type Error = &'static str;

    fn try_from(bits: u8) -> Result<Self, Self::Error> {
        if bits > 0b1111 {
            return Err("unknown bits are set");
        }
        Ok(Self {
            block_acls: bits & 1 != 0,
            ignore_acls: bits & 2 != 0,
            block_policy: bits & 4 != 0,
            restrict: bits & 8 != 0,
        })
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;

    #[test]
    fn stored_bits_read_back() {
        for bits in 0..16 {
            assert_eq!(
                ringfort_types::extensions::encode(&PublicAccessBlock::try_from(bits).unwrap()),
                [bits]
            );
        }
        assert!(PublicAccessBlock::try_from(16).is_err());
    }
}
