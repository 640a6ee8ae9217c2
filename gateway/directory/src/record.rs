//! Reads what an entry's attributes say about a person or a group. Pure.

use crate::filter::{GROUP_CLASSES, UserFilter};
use ldap3::asn1::StructureTag;
use ldap3::ldap_escape;
use ringfort_catalog::{dn_key, dn_name};
use time::OffsetDateTime;
use time::macros::format_description;

/// The attributes in which servers keep an entry's permanent id. The first that an entry has counts, so where there is an
/// `entryUUID`, which nobody can write, no other attribute can claim somebody's id.
const IDS: [&str; 4] = ["entryUUID", BINARY_ID, "nsUniqueId", "ipaUniqueID"];
const BINARY_ID: &str = "objectGUID";
const CONTROL: &str = "userAccountControl";
const CONTROL_DISABLED: i64 = 2;
const EXPIRES: &str = "accountExpires";
/// When a password policy ends the account, as in 20300101000000Z.
const ENDS: &str = "pwdEndTime";
/// The day on which a POSIX account expires, counted from 1970.
const EXPIRY_DAY: &str = "shadowExpire";
const DAY_MS: i128 = 86_400_000;
/// Active Directory counts time in steps of 100 ns since 1601.
const STEPS_PER_MS: i128 = 10_000;
const MS_BEFORE_1970: i128 = 11_644_473_600_000;
/// The values with which administrators disable an account. Any other time of locking follows wrong passwords, which a stranger can
/// type, so it must not suspend anybody.
const LOCKS: [(&str, &str); 3] = [
    ("nsAccountLock", "true"),
    ("msDS-UserAccountDisabled", "true"),
    ("pwdAccountLockedTime", "000001010000Z"),
];

/// An entry, as a search has returned it.
#[derive(Debug)]
pub(crate) struct Record {
    pub(crate) dn: String,
    /// Each value, with the name of its attribute.
    values: Vec<(String, Vec<u8>)>,
}

impl Record {
    /// Decodes a SearchResultEntry (RFC 4511). Returns `None` if it is malformed, where ldap3's own decoder panics.
    pub(crate) fn decode(entry: StructureTag) -> Option<Self> {
        let named_list = |tag: StructureTag| {
            let [name, list] = <[_; 2]>::try_from(tag.expect_constructed()?).ok()?;
            let name = String::from_utf8(name.expect_primitive()?).ok()?;
            Some((name, list.expect_constructed()?))
        };
        let (dn, attributes) = named_list(entry)?;
        let mut values = Vec::new();
        for attribute in attributes {
            let (name, list) = named_list(attribute)?;
            for value in list {
                values.push((name.clone(), value.expect_primitive()?));
            }
        }
        Some(Self { dn, values })
    }

    /// The attributes that describe a person.
    pub(crate) fn attributes_for(filter: &UserFilter) -> Vec<&str> {
        let mut wanted = [
            &IDS[..],
            &[CONTROL, EXPIRES, ENDS, EXPIRY_DAY],
            &LOCKS.map(|(name, _)| name),
        ]
        .concat();
        wanted.extend(filter.clauses.iter().map(|it| it.attribute.as_str()));
        wanted
    }

    /// The permanent id, as `ATTRIBUTE:VALUE`. A binary value is in hexadecimal.
    pub(crate) fn id(&self) -> Option<String> {
        IDS.into_iter().find_map(|name| {
            let value = match name {
                BINARY_ID => hex::encode(self.values(name).next()?),
                _ => self.texts(name).next()?.to_ascii_lowercase(),
            };
            Some(format!("{name}:{value}"))
        })
    }

    /// The person's name, from the first of the filter's attributes that the entry has. It depends neither on what was typed, nor
    /// on the order of the values: the name in the DN is preferred, and then the first in the alphabet.
    pub(crate) fn login(&self, filter: &UserFilter) -> Option<String> {
        let in_dn = dn_name(&self.dn);
        filter.clauses.iter().find_map(|clause| {
            let names = self
                .texts(&clause.attribute)
                .filter_map(|it| clause.name_in(it));
            let name = names.min_by_key(|it| (in_dn.as_deref() != Some(*it), *it))?;
            Some(name.to_owned())
        })
    }

    /// Whether the account is disabled or has expired. Returns `None` if that cannot be told.
    pub(crate) fn is_disabled(&self, is_active_directory: bool, now_ms: u64) -> Option<bool> {
        let number = |name| {
            self.texts(name)
                .next()
                .map(str::parse::<i64>)
                .transpose()
                .ok()
        };
        // Active Directory leaves out what the searcher may not read.
        let control = number(CONTROL)?.or((!is_active_directory).then_some(0))?;
        let now = (i128::from(now_ms) + MS_BEFORE_1970) * STEPS_PER_MS;
        let has_expired = number(EXPIRES)?.is_some_and(|it| it > 0 && i128::from(it) <= now);
        let is_past = |day| day > 0 && i128::from(day) * DAY_MS <= i128::from(now_ms);
        let today = generalized_time(now_ms)?;
        let has_expired = has_expired
            || number(EXPIRY_DAY)?.is_some_and(is_past)
            || self.texts(ENDS).any(|it| it <= today.as_str());
        let is_locked = LOCKS.iter().any(|(name, value)| self.has(name, value));
        Some(control & CONTROL_DISABLED != 0 || has_expired || is_locked)
    }

    /// The attributes in which a group lists its members, by its `objectClass`.
    pub(crate) fn member_attributes(&self) -> Vec<&'static str> {
        let classes = GROUP_CLASSES.into_iter();
        let own = classes.filter(|(class, _)| self.has("objectClass", class));
        own.map(|(_, attribute)| attribute).collect()
    }

    pub(crate) fn has(&self, attribute: &str, value: &str) -> bool {
        self.texts(attribute)
            .any(|it| it.eq_ignore_ascii_case(value))
    }

    fn texts(&self, attribute: &str) -> impl Iterator<Item = &str> {
        self.values(attribute)
            .filter_map(|it| str::from_utf8(it).ok())
    }

    fn values(&self, attribute: &str) -> impl Iterator<Item = &[u8]> {
        let named = self
            .values
            .iter()
            .filter(move |it| it.0.eq_ignore_ascii_case(attribute));
        named.map(|(_, value)| value.as_slice())
    }
}

/// A time as LDAP writes it, in UTC. Such texts sort by time.
fn generalized_time(time_ms: u64) -> Option<String> {
    let time = OffsetDateTime::from_unix_timestamp(i64::try_from(time_ms / 1_000).ok()?).ok()?;
    time.format(format_description!(
        "[year][month][day][hour][minute][second]Z"
    ))
    .ok()
}

/// Matches the entry with this [`Record::id`]. Returns `None` if it is no such id.
pub(crate) fn id_filter(id: &str) -> Option<String> {
    let (name, value) = id.split_once(':').filter(|(name, _)| IDS.contains(name))?;
    let value = match name {
        BINARY_ID => String::from_iter(
            hex::decode(value)
                .ok()?
                .iter()
                .map(|it| format!("\\{it:02x}")),
        ),
        _ => ldap_escape(value).into_owned(),
    };
    Some(format!("({name}={value})"))
}

/// Whether a DN is one of the bases, or lies below one.
pub(crate) fn is_below(dn: &str, bases: &[String]) -> bool {
    let Some(dn) = dn_key(dn) else {
        return false;
    };
    let mut rests = bases
        .iter()
        .filter_map(|base| dn.strip_suffix(&dn_key(base)?));
    rests.any(|rest| rest.is_empty() || rest.strip_suffix(',').is_some_and(is_parts))
}

/// A DN, and the DNs of all entries above it.
pub(crate) fn with_ancestors(dn: &str) -> Vec<&str> {
    let commas = dn.match_indices(',').filter(|(at, _)| is_parts(&dn[..*at]));
    let above = commas.map(|(at, _)| dn[at + 1..].trim_start());
    above.chain([dn]).collect()
}

/// Whether a comma after this text ends a part of a DN. After an odd number of backslashes, it belongs to a value.
fn is_parts(text: &str) -> bool {
    (text.len() - text.trim_end_matches('\\').len()).is_multiple_of(2)
}

#[cfg(test)]
mod tests {
    use super::*;
    use ldap3::asn1::parse_tag;

    /// 2020-01-01, as Ringfort and as Active Directory count.
    const NOW_MS: u64 = 1_577_836_800_000;
    const NOW: i64 = 132_223_104_000_000_000;

    fn record(dn: &str, values: &[(&str, &str)]) -> Record {
        let values = values
            .iter()
            .map(|(name, value)| (name.to_string(), value.as_bytes().to_vec()));
        Record {
            dn: dn.to_owned(),
            values: values.collect(),
        }
    }

    #[test]
    fn only_what_an_administrator_has_decided_disables() {
        let (past, future) = ((NOW - 1).to_string(), (NOW + 1).to_string());
        for (attribute, value, expected) in [
            ("userAccountControl", "512", Some(false)),
            ("useraccountcontrol", "66050", Some(true)),
            // Locked out after wrong passwords.
            ("userAccountControl", "528", Some(false)),
            ("userAccountControl", "many", None),
            ("accountExpires", "0", Some(false)),
            ("accountExpires", "9223372036854775807", Some(false)),
            ("accountExpires", &future, Some(false)),
            ("accountExpires", &past, Some(true)),
            ("pwdEndTime", "20000101000000Z", Some(true)),
            ("pwdEndTime", "29990101000000Z", Some(false)),
            ("shadowExpire", "1", Some(true)),
            ("shadowExpire", "-1", Some(false)),
            ("shadowExpire", "99999", Some(false)),
            ("nsAccountLock", "TRUE", Some(true)),
            ("nsAccountLock", "false", Some(false)),
            ("pwdAccountLockedTime", "000001010000Z", Some(true)),
            ("pwdAccountLockedTime", "20191231235959Z", Some(false)),
        ] {
            let found = record("", &[(attribute, value)]).is_disabled(false, NOW_MS);
            assert_eq!(found, expected, "{attribute}: {value}");
        }
    }

    #[test]
    fn a_hidden_state_does_not_count_as_enabled() {
        assert_eq!(record("", &[]).is_disabled(true, NOW_MS), None);
        assert_eq!(record("", &[]).is_disabled(false, NOW_MS), Some(false));
    }

    #[test]
    fn an_id_finds_its_entry_again() {
        let id = |values| record("", values).id();
        assert_eq!(id(&[("uid", "ann")]), None);
        assert_eq!(
            id(&[("nsUniqueId", "b"), ("entryuuid", "A-1")]).unwrap(),
            "entryUUID:a-1"
        );
        // These bytes happen to be text.
        let binary = id(&[("objectGUID", "A*\0")]).unwrap();
        assert_eq!(id_filter(&binary).unwrap(), r"(objectGUID=\41\2a\00)");
        assert_eq!(id_filter("entryUUID:*").unwrap(), r"(entryUUID=\2a)");
        assert_eq!(id_filter("uid:ann"), None);
    }

    #[test]
    fn a_person_has_one_name() {
        let filter = UserFilter::parse("(|(uid=%s)(mail=%s))").unwrap();
        let login = |dn, values| record(dn, values).login(&filter);
        let values = [("mail", "a@example"), ("uid", "Zoe"), ("uid", "Ann")];
        assert_eq!(login("uid=Zoe,dc=a", &values).unwrap(), "Zoe");
        assert_eq!(login("cn=Z,dc=a", &values).unwrap(), "Ann");
        assert_eq!(login("cn=Z,dc=a", &values[..1]).unwrap(), "a@example");
        assert_eq!(login("cn=Z,dc=a", &[]), None);
    }

    #[test]
    fn a_comma_in_a_name_moves_nobody_below_a_base() {
        let bases = ["dc=other".to_owned(), "OU=People, dc=a".to_owned()];
        for (dn, expected) in [
            ("uid=b,ou=people,dc=a", true),
            ("ou=people,dc=a", true),
            (r"uid=b\\,ou=people,dc=a", true),
            (r"uid=b\,ou=people,dc=a", false),
            ("uid=b,xou=people,dc=a", false),
            ("uid=b+ou=people,dc=a", false),
            ("dc=a", false),
            ("people", false),
        ] {
            assert_eq!(is_below(dn, &bases), expected, "{dn}");
        }
        let dn = r"cn=a\,b=c, ou=d,dc=e";
        assert_eq!(with_ancestors(dn), ["ou=d,dc=e", "dc=e", dn]);
    }

    #[test]
    fn a_malformed_entry_is_refused() {
        let decode = |bytes: &[u8]| Record::decode(parse_tag(bytes).unwrap().1);
        let whole = decode(b"\x64\x0f\x04\x01d\x30\x0a\x30\x08\x04\x01a\x31\x03\x04\x01v").unwrap();
        assert!(whole.dn == "d" && whole.has("a", "v"));
        for wrong in [
            &b"\x64\x00"[..],
            b"\x64\x05\x04\x01\xff\x30\x00",
            b"\x64\x07\x04\x01d\x30\x02\x04\x00",
        ] {
            assert!(decode(wrong).is_none(), "{wrong:?}");
        }
    }
}
