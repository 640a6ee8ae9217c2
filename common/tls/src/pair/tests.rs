//! Files in the usual formats, and the errors for those that cannot be used.

use super::*;
use crate::self_signed::self_signed;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use rcgen::{CertificateParams, KeyPair, PKCS_RSA_SHA256, RsaKeySize};

const NOW_S: u64 = 1_700_000_000;
const DAY_S: u64 = 24 * 3600;

fn read(certificates: &str, key: &str) -> Result<Pair, Rejected> {
    Pair::read(certificates.as_bytes(), key.as_bytes())
}

/// The content of the first element, and what follows it.
fn element(der: &[u8]) -> (&[u8], &[u8]) {
    let (head, length) = match der[1] {
        short @ ..0x80 => (2, usize::from(short)),
        long => {
            let head = 2 + usize::from(long & 0x7f);
            let length = der[2..head].iter();
            (
                head,
                length.fold(0, |sum, byte| (sum << 8) | usize::from(*byte)),
            )
        }
    };
    der[head..].split_at(length)
}

/// The key inside of a PKCS #8 key, which is its third element: PKCS #1 or SEC 1.
fn inner(pkcs8: &[u8]) -> Vec<u8> {
    let (fields, _) = element(pkcs8);
    let (_version, rest) = element(fields);
    let (_algorithm, rest) = element(rest);
    element(rest).0.to_vec()
}

fn pem(label: &str, der: &[u8]) -> String {
    let text = STANDARD.encode(der);
    let lines: Vec<&str> = (0..text.len())
        .step_by(64)
        .map(|at| &text[at..text.len().min(at + 64)])
        .collect();
    format!(
        "-----BEGIN {label}-----\n{}\n-----END {label}-----\n",
        lines.join("\n")
    )
}

#[test]
fn keys_are_taken_in_every_form_that_tools_write() {
    let rsa = KeyPair::generate_rsa_for(&PKCS_RSA_SHA256, RsaKeySize::_2048).unwrap();
    for (key, label) in [
        (rsa, "RSA PRIVATE KEY"),
        (
            KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap(),
            "EC PRIVATE KEY",
        ),
    ] {
        let params = CertificateParams::new(["a.test".to_owned()]).unwrap();
        let certificate = params.self_signed(&key).unwrap().pem();
        let old = pem(label, &inner(key.serialized_der()));
        for key in [key.serialize_pem(), old] {
            assert_eq!(read(&certificate, &key).unwrap().names(), ["a.test"]);
            let windows = |text: &str| format!("\u{feff}{}", text.replace('\n', "\r\n"));
            assert!(read(&windows(&certificate), &windows(&key)).is_ok());
            // Both in one file, as some proxies want them.
            let both = format!("{key}{certificate}");
            assert!(read(&both, &both).is_ok());
        }
    }
}

#[test]
fn a_chain_is_shown_with_the_servers_own_certificate_first() {
    let made = self_signed(&["a.test".to_owned()], NOW_S).unwrap();
    let other = self_signed(&["b.test".to_owned()], NOW_S).unwrap();
    for chain in [
        [&made.certificate, &made.authority, &other.authority],
        [&made.authority, &made.certificate, &other.authority],
        [&made.authority, &other.authority, &made.certificate],
    ] {
        let pair = read(&chain.map(String::as_str).concat(), &made.key).unwrap();
        assert_eq!(
            (pair.names(), pair.key.cert.len()),
            (&["a.test".to_owned()][..], 3)
        );
        // The others stay in their order.
        let authority = crate::pem::certificates(made.authority.as_bytes()).unwrap();
        assert_eq!(pair.key.cert[1], authority[0]);
    }
}

#[test]
fn a_file_that_cannot_be_used_is_named_with_the_reason() {
    let made = self_signed(&["a.test".to_owned()], NOW_S).unwrap();
    let other = self_signed(&["a.test".to_owned()], NOW_S).unwrap();
    let why = |certificates: &str, key: &str| read(certificates, key).unwrap_err();
    let cut = &made.certificate[..made.certificate.len() - 30];
    assert_eq!(
        why("", &made.key),
        Rejected::Certificates(Unfit::NoCertificate)
    );
    assert_eq!(
        why(&made.key, &made.certificate),
        Rejected::Certificates(Unfit::NoCertificate)
    );
    assert!(matches!(
        why(cut, &made.key),
        Rejected::Certificates(Unfit::Damaged(_))
    ));
    let nonsense = pem("CERTIFICATE", b"nonsense");
    assert!(matches!(
        why(&nonsense, &made.key),
        Rejected::Certificates(Unfit::Damaged(_))
    ));
    assert_eq!(
        why(&made.certificate, &made.certificate),
        Rejected::Key(Unfit::NoKey)
    );
    assert_eq!(
        why(&made.certificate, &other.key),
        Rejected::Key(Unfit::OtherKey)
    );
    let nonsense = pem("PRIVATE KEY", b"nonsense");
    assert!(matches!(
        why(&made.certificate, &nonsense),
        Rejected::Key(Unfit::Key(_))
    ));
    let new = pem("ENCRYPTED PRIVATE KEY", b"secret");
    let old = new.replace("ENCRYPTED ", "RSA ").replacen(
        '\n',
        "\nProc-Type: 4,ENCRYPTED\nDEK-Info: AES-128-CBC,00\n\n",
        1,
    );
    for encrypted in [new, old] {
        assert_eq!(
            why(&made.certificate, &encrypted),
            Rejected::Key(Unfit::Encrypted)
        );
    }
}

#[test]
fn a_certificate_has_its_time() {
    let made = self_signed(
        &[
            "a.test".to_owned(),
            "127.0.0.1".to_owned(),
            "::1".to_owned(),
        ],
        NOW_S,
    )
    .unwrap();
    let pair = read(&made.certificate, &made.key).unwrap();
    assert_eq!(
        pair.addresses(),
        ["127.0.0.1", "::1"].map(|text| text.parse::<IpAddr>().unwrap())
    );
    let end = pair.not_after_s();
    for (now_s, lifetime) in [
        (NOW_S - 2 * DAY_S, Lifetime::NotBegun),
        (NOW_S, Lifetime::Good),
        (end - 15 * DAY_S, Lifetime::Good),
        (end - 13 * DAY_S, Lifetime::EndsSoon),
        (end, Lifetime::EndsSoon),
        (end + 1, Lifetime::Over),
    ] {
        assert_eq!(pair.lifetime(now_s), lifetime, "{now_s}");
    }
}

#[test]
fn a_chain_is_served_whole_or_refused() {
    let made = self_signed(&["a.test".to_owned()], NOW_S).unwrap();
    let (own, above) = (made.certificate.trim(), made.authority.trim());
    let served =
        |chain: &[u8]| Pair::read(chain, made.key.as_bytes()).map(|pair| pair.key.cert.len());
    for between in ["", " ", "\n\u{feff}", "\r", "\nissuer=Zoë\n\t"] {
        for line_end in ["\n", "\r\n", "\r", " \n    ", " ", "\\n"] {
            let chain = format!("\u{feff}{own}{between}{above}").replace('\n', line_end);
            let wide: Vec<u8> = chain.encode_utf16().flat_map(u16::to_le_bytes).collect();
            assert_eq!(
                (served(chain.as_bytes()), served(&wide)),
                (Ok(2), Ok(2)),
                "{chain}"
            );
        }
    }
    let commented = format!("{own}\n# {}", above.replace('\n', "\n# "));
    assert_eq!(served(commented.as_bytes()), Ok(1));
    for damaged in [
        above.replacen('-', "", 1),
        above.replace("-----", "—–"),
        above.replace(above.lines().nth(2).unwrap(), ""),
        above.replace("CERTIFICATE", "TRUSTED CERTIFICATE"),
    ] {
        assert!(
            served(format!("{own}\n{damaged}").as_bytes()).is_err(),
            "{damaged}"
        );
    }
    let der = crate::pem::certificates(own.as_bytes()).unwrap();
    assert_eq!(served(&der[0]), Err(Rejected::Certificates(Unfit::Binary)));
}

#[test]
fn no_certificate_is_lost_to_a_wrong_encoding() {
    let made = self_signed(&["a.test".to_owned()], NOW_S).unwrap();
    let utf16 = |text: &str, unit: fn(u16) -> [u8; 2]| -> Vec<u8> {
        text.encode_utf16().flat_map(unit).collect()
    };
    let marked = utf16(&format!("\u{feff}{}", made.certificate), u16::to_le_bytes);
    let unmarked = utf16(&made.authority, u16::to_le_bytes);
    let appended = [made.certificate.as_bytes(), &unmarked].concat();
    for chain in [
        [&marked, made.authority.as_bytes()].concat(),
        [marked, utf16(&made.authority, u16::to_be_bytes)].concat(),
        appended.clone(),
        unmarked,
    ] {
        assert_eq!(crate::pem::certificates(&chain), Err(Unfit::Encoding));
    }
    assert!(crate::Trust::system_and(Some(&appended)).is_ok());

    let latin_1 = [b"subject=Zo\xeb\n", made.certificate.as_bytes()].concat();
    assert_eq!(crate::pem::certificates(&latin_1).unwrap().len(), 1);
}

#[test]
fn only_an_authority_may_have_version_1() {
    let version_1 = |certificate: &str| {
        let sequence = |content: &[u8]| {
            let length = u16::try_from(content.len()).unwrap().to_be_bytes();
            [&[0x30, 0x82][..], &length, content].concat()
        };
        let der = crate::pem::certificates(certificate.as_bytes()).unwrap();
        let (signed, signature) = element(element(&der[0]).0);
        let (_version, fields) = element(signed);
        pem(
            "CERTIFICATE",
            &sequence(&[&sequence(fields)[..], signature].concat()),
        )
    };
    let made = self_signed(&["a.test".to_owned()], NOW_S).unwrap();
    let refusal = read(&version_1(&made.certificate), &made.key).unwrap_err();
    assert_eq!(refusal, Rejected::Certificates(Unfit::Version1));
    assert!(read(&(version_1(&made.authority) + &made.certificate), &made.key).is_ok());
}
