//! The client's side of SCRAM (RFC 5802), without channel binding. Like Kafka, it takes a password as its UTF-8 bytes.

use crate::{Login, SendError};
use aws_lc_rs::{constant_time, digest, hmac, pbkdf2};
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use std::num::NonZeroU32;
use std::ops::RangeInclusive;

/// What Kafka allows. With fewer, a false broker could guess the password more cheaply; with more, keep a thread busy.
const ITERATIONS: RangeInclusive<u32> = 4_096..=16_384;
/// Says that there is no channel binding, and no other user to act as.
const HEADER: &str = "n,,";

/// The hash of a mechanism.
pub(super) type Hash = (hmac::Algorithm, pbkdf2::Algorithm);
pub(super) const SHA_256: Hash = (hmac::HMAC_SHA256, pbkdf2::PBKDF2_HMAC_SHA256);
pub(super) const SHA_512: Hash = (hmac::HMAC_SHA512, pbkdf2::PBKDF2_HMAC_SHA512);

/// One login.
pub(super) struct Scram<'a> {
    pub(super) hash: Hash,
    pub(super) login: &'a Login,
    /// Random, and without a comma.
    pub(super) nonce: String,
}

/// The last message that a broker sends if it knows the password.
pub(super) struct BrokerProof(String);

impl Scram<'_> {
    pub(super) fn first_message(&self) -> String {
        format!("{HEADER}{}", self.introduction())
    }

    /// Answers the broker's first message.
    pub(super) fn final_message(
        &self,
        challenge: &str,
    ) -> Result<(String, BrokerProof), SendError> {
        let (nonce, salt, iterations) = self
            .read_challenge(challenge)
            .ok_or_else(|| SendError::new("the broker's SCRAM challenge is invalid"))?;
        let (mac, derivation) = self.hash;
        let sign = |key: &[u8], text: &str| hmac::sign(&hmac::Key::new(mac, key), text.as_bytes());
        let mut salted = vec![0; mac.digest_algorithm().output_len()];
        let password = self.login.password.as_bytes();
        pbkdf2::derive(derivation, iterations, &salt, password, &mut salted);
        let unsigned = format!("c={},r={nonce}", BASE64_STANDARD.encode(HEADER));
        let transcript = format!("{},{challenge},{unsigned}", self.introduction());
        let client_key = sign(&salted, "Client Key");
        let stored_key = digest::digest(mac.digest_algorithm(), client_key.as_ref());
        let signature = sign(stored_key.as_ref(), &transcript);
        let pairs = client_key.as_ref().iter().zip(signature.as_ref());
        let proof: Vec<u8> = pairs.map(|(one, other)| one ^ other).collect();
        let expected = sign(sign(&salted, "Server Key").as_ref(), &transcript);
        Ok((
            format!("{unsigned},p={}", BASE64_STANDARD.encode(proof)),
            BrokerProof(format!("v={}", BASE64_STANDARD.encode(expected))),
        ))
    }

    fn introduction(&self) -> String {
        let user = self.login.user.replace('=', "=3D").replace(',', "=2C");
        format!("n={user},r={}", self.nonce)
    }

    fn read_challenge<'c>(&self, challenge: &'c str) -> Option<(&'c str, Vec<u8>, NonZeroU32)> {
        let mut fields = challenge.split(',');
        let mut field = |name: &str| fields.next()?.strip_prefix(name);
        let nonce = field("r=").filter(|it| it.starts_with(&self.nonce))?;
        let salt = BASE64_STANDARD.decode(field("s=")?).ok()?;
        let iterations: NonZeroU32 = field("i=")?.parse().ok()?;
        let is_usual = ITERATIONS.contains(&iterations.get());
        is_usual.then_some((nonce, salt, iterations))
    }
}

impl BrokerProof {
    pub(super) fn check(&self, message: &str) -> Result<(), SendError> {
        let proof = message.split(',').next().unwrap_or_default();
        constant_time::verify_slices_are_equal(self.0.as_bytes(), proof.as_bytes())
            .map_err(|_| SendError::new("the broker has not proved that it knows the password"))
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "test code")]
mod tests {
    use super::*;

    #[test]
    fn the_example_of_rfc_7677_holds() {
        let scram = Scram {
            hash: SHA_256,
            login: &Login {
                user: "user".to_owned(),
                password: "pencil".to_owned(),
            },
            nonce: "rOprNGfwEbeRWgbNEkqO".to_owned(),
        };
        let nonce = "rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0";
        let challenge = format!("r={nonce},s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096");
        let (answer, proof) = scram.final_message(&challenge).unwrap();
        assert_eq!(
            answer,
            format!("c=biws,r={nonce},p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=")
        );
        let signature = "v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=";
        assert_eq!(proof.check(signature), Ok(()));
        assert!(proof.check("v=").is_err());
        for (right, wrong) in [("r=r", "r=x"), ("4096", "1"), ("4096", "999999")] {
            assert!(
                scram
                    .final_message(&challenge.replace(right, wrong))
                    .is_err()
            );
        }
    }
}
