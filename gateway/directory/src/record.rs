//! Reads what an entry's attributes say about a person, a group or the server. Pure.

use crate::filter::{GROUP_CLASSES, UserFilter, equal, equal_bytes};
use ldap3::asn1::StructureTag;
use ringfort_catalog::{dn_key, dn_name};
use time::OffsetDateTime;
use time::macros::format_description;

/// The attributes in which servers keep an entry's permanent id. Until the store has chosen one, the first that an entry has counts.
const IDS: [&str; 4] = ["entryUUID", BINARY_ID, "nsUniqueId", "ipaUniqueID"];
const BINARY_ID: &str = "objectGUID";
const CONTROL: &str = "userAccountControl";
const CONTROL_DISABLED: i64 = 2;
/// Active Directory counts this time in steps of 100 ns since 1601.
const EXPIRES: &str = "accountExpires";
const STEPS_PER_S: i64 = 10_000_000;
const S_BEFORE_1970: i64 = 11_644_473_600;
/// The day on which a POSIX account expires, counted from 1970.
const EXPIRY_DAY: &str = "shadowExpire";
/// The values with which administrators disable an account.
const LOCKS: [(&str, &str); 3] = [
    (LOCK_OF_389, "true"),
    ("msDS-UserAccountDisabled", "true"),
    ("ak-active", "false"),
];
const LOCK_OF_389: &str = "nsAccountLock";
const LOCK_OF_OPENLDAP: &str = "pwdAccountLockedTime";
/// Whether a time disables an account now. Both are in seconds since 1970.
type Disables = fn(i64, i64) -> bool;
const TIMES: [(&str, Disables); 4] = [
    // A later time of locking follows wrong passwords, which a stranger can type, so it must not suspend anybody.
    (LOCK_OF_OPENLDAP, |time, _| time <= 0),
    ("pwdStartTime", |time, now| now < time),
    ("pwdEndTime", |time, now| time <= now),
    // For FreeIPA, 0 means never.
    ("krbPrincipalExpiration", |time, now| {
        0 < time && time <= now
    }),
];
/// The capability by which Active Directory names itself.
const ACTIVE_DIRECTORY: &str = "1.2.840.113556.1.4.800";
/// The control that OpenLDAP offers if it has password policies.
const PASSWORD_POLICY: &str = "1.3.6.1.4.1.42.2.27.8.5.1";

/// An entry, as a search has returned it.
#[derive(Debug, Default)]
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
    pub(crate) fn attributes_for<'a>(filter: &'a UserFilter, id: Option<&'a str>) -> Vec<&'a str> {
        let mut wanted = [
            &id_attributes(id)[..],
            &[CONTROL, EXPIRES, EXPIRY_DAY],
            &LOCKS.map(|(name, _)| name),
            &TIMES.map(|(name, _)| name),
        ]
        .concat();
        wanted.extend(filter.clauses.iter().map(|it| it.attribute.as_str()));
        wanted
    }

    /// The permanent id, as `ATTRIBUTE:VALUE`. A binary value is in hexadecimal.
    pub(crate) fn id(&self, attribute: Option<&str>) -> Option<String> {
        id_attributes(attribute).into_iter().find_map(|name| {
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
                .map_or(Some(0), |it| it.parse().ok())
        };
        // Active Directory leaves out what the searcher may not read.
        if is_active_directory {
            self.texts(CONTROL).next()?;
        }
        let now = i64::try_from(now_ms / 1_000).ok()?;
        let (control, steps, day) = (number(CONTROL)?, number(EXPIRES)?, number(EXPIRY_DAY)?);
        let mut is_disabled = control & CONTROL_DISABLED != 0
            || steps > 0 && steps / STEPS_PER_S - S_BEFORE_1970 <= now
            || day > 0 && day <= now / 86_400
            || LOCKS.iter().any(|(name, value)| self.has(name, value));
        for (name, disables) in TIMES {
            for text in self.texts(name) {
                is_disabled |= disables(seconds_of(text)?, now);
            }
        }
        Some(is_disabled)
    }

    /// Clauses for the groups that a person's entry names by a number. A primary group does not list its members.
    pub(crate) fn numbered_groups(&self) -> String {
        let primary = || {
            let number: u32 = self.texts("primaryGroupID").next()?.parse().ok()?;
            // The last part of a security id numbers the entry within its domain.
            let (domain, _) = self.values("objectSid").next()?.split_last_chunk::<4>()?;
            Some([domain, &number.to_le_bytes()].concat())
        };
        let sids = self.values("tokenGroups").map(Vec::from).chain(primary());
        let posix = |it| format!("(&(objectClass=posixGroup){})", equal("gidNumber", it));
        let clauses = sids.map(|it| equal_bytes("objectSid", &it));
        clauses.chain(self.texts("gidNumber").map(posix)).collect()
    }

    /// Asked of the root entry. Authentik claims to be Active Directory too, but has neither its attributes nor its matching rule.
    pub(crate) fn is_active_directory(&self) -> bool {
        self.has("supportedCapabilities", ACTIVE_DIRECTORY)
            && !self.has("vendorName", "goauthentik.io")
    }

    /// Asked of the root entry: the attribute with which this server locks accounts, if it could hide that from the searcher.
    pub(crate) fn lock_attribute(&self) -> Option<&'static str> {
        if self.has("objectClass", "OpenLDAProotDSE")
            && self.has("supportedControl", PASSWORD_POLICY)
        {
            return Some(LOCK_OF_OPENLDAP);
        }
        self.has("vendorName", "389 Project").then_some(LOCK_OF_389)
    }

    /// The attributes in which a group lists its members, by its `objectClass`.
    pub(crate) fn member_attributes(&self) -> Vec<&'static str> {
        let classes = GROUP_CLASSES.into_iter();
        let own = classes.filter(|(class, _)| self.has("objectClass", class));
        own.map(|(_, attribute)| attribute).collect()
    }

    fn has(&self, attribute: &str, value: &str) -> bool {
        self.texts(attribute)
            .any(|it| it.eq_ignore_ascii_case(value))
    }

    pub(crate) fn texts(&self, attribute: &str) -> impl Iterator<Item = &str> {
        self.values(attribute)
            .filter_map(|it| str::from_utf8(it).ok())
    }

    pub(crate) fn values(&self, attribute: &str) -> impl Iterator<Item = &[u8]> {
        let named = self
            .values
            .iter()
            .filter(move |it| it.0.eq_ignore_ascii_case(attribute));
        named.map(|(_, value)| value.as_slice())
    }
}

/// The chosen attribute, in its usual spelling if it has one; or else all usual ones.
pub(crate) fn id_attributes(chosen: Option<&str>) -> Vec<&str> {
    let usual = |name: &str| IDS.into_iter().find(|it| it.eq_ignore_ascii_case(name));
    chosen.map_or(IDS.to_vec(), |name| vec![usual(name).unwrap_or(name)])
}

/// Reads a GeneralizedTime (RFC 4517), which may lack minutes and seconds, as seconds since 1970. A fraction is dropped.
fn seconds_of(text: &str) -> Option<i64> {
    let (local, zone) = text.split_at(text.find(['Z', '+', '-'])?);
    let (digits, zone) = (local.split(['.', ',']).next()?, zone.replace('Z', "+"));
    let form =
        format_description!("[year][month][day][hour][minute][second][offset_hour][offset_minute]");
    let time = OffsetDateTime::parse(&format!("{digits:0<14}{zone:0<5}"), form);
    Some(time.ok()?.unix_timestamp())
}

/// Matches the entry with this [`Record::id`]. Returns `None` if it is no such id.
pub(crate) fn id_filter(id: &str) -> Option<String> {
    match id.split_once(':')? {
        (BINARY_ID, value) => Some(equal_bytes(BINARY_ID, &hex::decode(value).ok()?)),
        (name, value) => Some(equal(name, value)),
    }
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
        let (past, future) = ((NOW - 1).to_string(), (NOW + STEPS_PER_S).to_string());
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
            ("pwdEndTime", "2020010101+02", Some(true)),
            ("pwdEndTime", "201912312330-0100", Some(false)),
            ("pwdEndTime", "20191231235959.5Z", Some(true)),
            ("pwdEndTime", "20191231", None),
            ("pwdEndTime", "soonZ", None),
            ("pwdStartTime", "20000101000000Z", Some(false)),
            ("pwdStartTime", "29990101000000Z", Some(true)),
            ("krbPrincipalExpiration", "20191231235959Z", Some(true)),
            ("krbPrincipalExpiration", "20200101000001Z", Some(false)),
            ("krbPrincipalExpiration", "19700101000000Z", Some(false)),
            ("ak-active", "FALSE", Some(true)),
            ("ak-active", "true", Some(false)),
            ("pwdAccountLockedTime", "00000101000000Z", Some(true)),
            ("pwdAccountLockedTime", "0000010100Z", Some(true)),
            ("pwdAccountLockedTime", "19700101000000Z", Some(true)),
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
        let id = |values| record("", values).id(None);
        assert_eq!(id(&[("uid", "ann")]), None);
        assert_eq!(
            id(&[("nsUniqueId", "b"), ("entryuuid", "A-1")]).unwrap(),
            "entryUUID:a-1"
        );
        // These bytes happen to be text.
        let binary = id(&[("objectGUID", "A*\0")]).unwrap();
        assert_eq!(id_filter(&binary).unwrap(), r"(objectGUID=\41\2a\00)");
        assert_eq!(id_filter("entryUUID:*").unwrap(), r"(entryUUID=\2a)");
        assert_eq!(id_filter("ann"), None);
    }

    #[test]
    fn no_other_attribute_stands_in_for_the_chosen_one() {
        let entry = record("", &[("entryUUID", "a"), ("nsUniqueId", "b"), ("uid", "c")]);
        assert_eq!(entry.id(Some("nsuniqueid")).unwrap(), "nsUniqueId:b");
        assert_eq!(entry.id(Some("uid")).unwrap(), "uid:c");
        assert_eq!(entry.id(Some("ipaUniqueID")), None);
    }

    #[test]
    fn a_primary_group_is_in_the_persons_domain() {
        let numbered = |values| record("", values).numbered_groups();
        assert_eq!(
            numbered(&[("objectSid", "DOuser"), ("primaryGroupID", "513")]),
            r"(objectSid=\44\4f\01\02\00\00)"
        );
        assert_eq!(
            numbered(&[("tokenGroups", "*"), ("gidNumber", "7")]),
            r"(objectSid=\2a)(&(objectClass=posixGroup)(gidNumber=7))"
        );
        assert_eq!(numbered(&[("objectSid", "DOuser")]), "");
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
