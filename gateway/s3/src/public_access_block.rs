//! The public access block of a bucket
//! (<https://docs.aws.amazon.com/AmazonS3/latest/userguide/access-control-block-public-access.html>).

/// What is blocked, whatever policies and access lists say.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PublicAccessBlock {
    /// Setting a public ACL is refused.
    pub block_acls: bool,
    /// Public ACLs grant nothing.
    pub ignore_acls: bool,
    /// Setting a public policy is refused.
    pub block_policy: bool,
    /// A public policy grants access only to the owner's account.
    pub restrict: bool,
}

impl PublicAccessBlock {
    /// The stored form: one bit per setting.
    #[must_use]
    pub fn bits(self) -> u8 {
        let all = self.all().into_iter().enumerate();
        all.fold(0, |bits, (index, is_on)| bits | u8::from(is_on) << index)
    }

    /// Reads the stored form; `None` if unknown bits are set.
    #[must_use]
    pub const fn from_bits(bits: u8) -> Option<Self> {
        if bits > 0b1111 {
            return None;
        }
        Some(Self {
            block_acls: bits & 1 != 0,
            ignore_acls: bits & 2 != 0,
            block_policy: bits & 4 != 0,
            restrict: bits & 8 != 0,
        })
    }

    /// All four, in the order above.
    #[must_use]
    pub const fn all(self) -> [bool; 4] {
        [
            self.block_acls,
            self.ignore_acls,
            self.block_policy,
            self.restrict,
        ]
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;

    #[test]
    fn stored_bits_read_back() {
        for bits in 0..16 {
            assert_eq!(PublicAccessBlock::from_bits(bits).unwrap().bits(), bits);
        }
        assert_eq!(PublicAccessBlock::from_bits(16), None);
    }
}
