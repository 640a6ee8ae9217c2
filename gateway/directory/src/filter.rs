//! Builds search filters (RFC 4515) from the operator's templates, in which `%s` is a person's name and `%d` a DN. Pure.
//!
//! Every value is escaped, and is never searched for placeholders itself.

use ldap3::{ldap_escape, parse_filter};
use ringfort_catalog::dn_name;

/// Active Directory's matching rule that follows a chain of memberships.
const IN_CHAIN: &str = "1.2.840.113556.1.4.1941";
/// The attribute that lists members by their names. The others list DNs.
const BY_NAME: &str = "memberUid";
/// The classes of groups, and the attribute in which each lists its members. Authentik searches only if it knows the last one.
pub(crate) const GROUP_CLASSES: [(&str, &str); 6] = [
    ("group", "member"),
    ("groupOfNames", "member"),
    ("groupOfMembers", "member"),
    ("groupOfURLs", "member"),
    ("groupOfUniqueNames", "uniqueMember"),
    ("posixGroup", BY_NAME),
];

/// Finds a person by name. Invariants: it has `%s`, and each one is in a clause `(ATTRIBUTE=%s)`, perhaps with fixed text around it.
#[derive(Clone, Debug)]
pub struct UserFilter {
    template: String,
    /// The clauses with `%s`, in their order.
    pub(crate) clauses: Vec<NameClause>,
    /// Matches further accounts that count as disabled.
    pub(crate) disabled: Option<String>,
}

/// A clause `(attribute=before%safter)`.
#[derive(Clone, Debug)]
pub(crate) struct NameClause {
    pub(crate) attribute: String,
    before: String,
    after: String,
}

impl UserFilter {
    /// Reads a template.
    ///
    /// # Errors
    /// What is wrong with it.
    pub fn parse(text: &str) -> Result<Self, &'static str> {
        let template = checked(text)?;
        let clauses = template.split(['(', ')']).filter(|it| it.contains("%s"));
        match clauses.map(NameClause::parse).collect::<Option<Vec<_>>>() {
            Some(clauses) if !clauses.is_empty() && !template.contains("%d") => Ok(Self {
                template,
                clauses,
                disabled: None,
            }),
            _ => Err(
                "must compare an attribute with the name %s, without wildcards or %d, as in (uid=%s)",
            ),
        }
    }

    /// Counts the accounts that this filter matches as disabled.
    ///
    /// # Errors
    /// What is wrong with it.
    pub fn set_disabled(&mut self, text: &str) -> Result<(), &'static str> {
        if text.contains("%s") || text.contains("%d") {
            return Err("takes neither %s nor %d");
        }
        self.disabled = Some(checked(text)?);
        Ok(())
    }

    /// Matches the people with this name.
    pub(crate) fn named(&self, login: &str) -> String {
        fill(&self.template, login, "")
    }

    /// Matches everybody who can sign in under some name.
    pub(crate) fn anybody(&self) -> String {
        self.template.replace("%s", "*")
    }
}

impl NameClause {
    fn parse(clause: &str) -> Option<Self> {
        let (attribute, value) = clause.split_once('=')?;
        let (before, after) = value.split_once("%s")?;
        let is_equality = !attribute.contains([':', '~', '<', '>']) && !value.contains(['*', '\\']);
        (is_equality && !after.contains("%s")).then(|| Self {
            attribute: attribute.to_owned(),
            before: before.to_owned(),
            after: after.to_owned(),
        })
    }

    /// The name with which the clause matches this value of its attribute.
    pub(crate) fn name_in<'a>(&self, value: &'a str) -> Option<&'a str> {
        let (before, rest) = value.split_at_checked(self.before.len())?;
        let (name, after) = rest.split_at_checked(rest.len().checked_sub(self.after.len())?)?;
        let is_same = |one: &str, other: &str| one.to_lowercase() == other.to_lowercase();
        (is_same(before, &self.before) && is_same(after, &self.after)).then_some(name)
    }
}

/// Finds a person's groups. Invariant: it has `%d` or `%s`.
#[derive(Clone, Debug)]
pub struct GroupFilter {
    template: String,
    /// Whether Ringfort also looks for the groups of groups.
    pub(crate) is_nested: bool,
}

impl GroupFilter {
    /// Reads a template.
    ///
    /// # Errors
    /// What is wrong with it.
    pub fn parse(text: &str, is_nested: bool) -> Result<Self, &'static str> {
        let template = checked(text)?;
        match (template.contains("%d"), template.contains("%s")) {
            (false, false) => {
                Err("must have the person's DN %d or their name %s, as in (member=%d)")
            }
            (false, true) if is_nested => {
                Err("must have the DN %d for --ldap-nested-groups, as in (member=%d)")
            }
            _ => Ok(Self {
                template,
                is_nested,
            }),
        }
    }

    /// Matches the groups of any of these DNs.
    pub(crate) fn of(&self, login: &str, dns: &[String]) -> String {
        any(dns.iter().map(|dn| fill(&self.template, login, dn)))
    }

    /// A filter with which Active Directory itself finds the nested groups, if they count and the template allows it.
    pub(crate) fn in_chain(&self) -> Option<Self> {
        let direct = "(member=%d)";
        let at = self.template.to_ascii_lowercase().find(direct)?;
        let mut template = self.template.clone();
        template.replace_range(at..at + direct.len(), &format!("(member:{IN_CHAIN}:=%d)"));
        self.is_nested.then_some(Self {
            template,
            is_nested: false,
        })
    }

    /// Whether it finds nested groups, also because the operator has written Active Directory's rule into it.
    pub(crate) fn counts_nested(&self) -> bool {
        self.is_nested || self.template.contains(IN_CHAIN)
    }
}

/// Matches the groups of any class that list this name, or one of these DNs. Each clause names its class, so that an attribute
/// without an index does not make the server read all entries.
pub(crate) fn listing(login: &str, dns: &[String]) -> String {
    any(GROUP_CLASSES.into_iter().map(|(class, attribute)| {
        let members = match attribute {
            BY_NAME => equal(attribute, login),
            _ => any(dns.iter().map(|dn| equal(attribute, dn))),
        };
        format!("(&(objectClass={class}){members})")
    }))
}

/// Matches the groups with these DNs, and their namesakes elsewhere.
pub(crate) fn groups_named_like(dns: &[String]) -> String {
    let classes = GROUP_CLASSES.map(|(class, _)| equal("objectClass", class));
    format!("(&{}{})", any(classes.into_iter()), named_like(dns))
}

/// Matches the entries with these DNs, and their namesakes elsewhere. No filter for a whole DN works on every server.
pub(crate) fn named_like(dns: &[String]) -> String {
    let clause = |dn: &String| Some(equal(dn.split_once('=')?.0.trim(), &dn_name(dn)?));
    any(dns.iter().filter_map(clause))
}

pub(crate) fn equal(attribute: &str, value: &str) -> String {
    format!("({attribute}={})", ldap_escape(value))
}

pub(crate) fn equal_bytes(attribute: &str, value: &[u8]) -> String {
    let escaped = value.iter().map(|it| format!("\\{it:02x}"));
    format!("({attribute}={})", String::from_iter(escaped))
}

/// Matches an entry if the searcher may compare all these attributes. Otherwise a clause is neither true nor false, except in
/// Active Directory, which takes a hidden attribute for an absent one.
pub(crate) fn readable(attributes: &[&str]) -> String {
    let clauses = attributes
        .iter()
        .map(|it| format!("(|({it}=*)(!({it}=*)))"));
    format!("(&{})", String::from_iter(clauses))
}

fn any(clauses: impl Iterator<Item = String>) -> String {
    format!("(|{})", String::from_iter(clauses))
}

/// The template in parentheses, if it is a filter.
fn checked(text: &str) -> Result<String, &'static str> {
    let template = match text.starts_with('(') {
        true => text.to_owned(),
        false => format!("({text})"),
    };
    match parse_filter(&template) {
        Ok(_) => Ok(template),
        Err(()) => Err("is no LDAP filter: check its parentheses, and put no spaces between them"),
    }
}

fn fill(template: &str, login: &str, dn: &str) -> String {
    let pieces = template
        .split("%s")
        .map(|it| it.replace("%d", &ldap_escape(dn)));
    Vec::from_iter(pieces).join(&ldap_escape(login))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_stay_text() {
        let users = UserFilter::parse("(&(objectClass=person)(uid=%s))").unwrap();
        assert_eq!(
            users.named("*)(uid=\\\0"),
            r"(&(objectClass=person)(uid=\2a\29\28uid=\5c\00))"
        );
        assert_eq!(
            users.named("Zoë%d%s"),
            "(&(objectClass=person)(uid=Zoë%d%s))"
        );
        let groups = GroupFilter::parse("(|(member=%d)(memberUid=%s))", false).unwrap();
        assert_eq!(
            groups.of("a%d", &[r"cn=%s\, (b),dc=c".to_owned()]),
            r"(|(|(member=cn=%s\5c, \28b\29,dc=c)(memberUid=a%d)))"
        );
        let odd = [r"CN=*\, (b),dc=c".to_owned()];
        assert_eq!(named_like(&odd), r"(|(CN=\2a, \28b\29))");
        let lists = listing("*", &odd);
        assert!(lists.contains(r"(memberUid=\2a)") && !lists.contains('*'));
    }

    #[test]
    fn a_template_that_cannot_work_is_refused() {
        for wrong in [
            "",
            "(uid=ann)",
            "(uid=%s",
            "(uid=%s*)",
            "(uid~=%s)",
            "(%s=a)",
            "(uid=%s%s)",
            "(&(uid=%s)(a=%d))",
            "(& (uid=%s))",
        ] {
            assert!(UserFilter::parse(wrong).is_err(), "{wrong}");
        }
        assert_eq!(UserFilter::parse("uid=%s").unwrap().anybody(), "(uid=*)");
        assert!(GroupFilter::parse("(objectClass=group)", false).is_err());
        assert!(GroupFilter::parse("(memberUid=%s)", false).is_ok());
        assert!(GroupFilter::parse("(memberUid=%s)", true).is_err());
    }

    #[test]
    fn the_name_is_what_the_clause_leaves_of_a_value() {
        let filter = UserFilter::parse("(userPrincipalName=%s@corp.example)").unwrap();
        let clause = &filter.clauses[0];
        assert_eq!(clause.attribute, "userPrincipalName");
        assert_eq!(clause.name_in("Zoë@CORP.example"), Some("Zoë"));
        for other in ["ann@elsewhere.example", "a", "ëëëëëëë"] {
            assert_eq!(clause.name_in(other), None, "{other}");
        }
    }

    #[test]
    fn groups_of_groups_count_only_where_they_are_asked_for() {
        let chain = |text, is_nested| {
            let filter = GroupFilter::parse(text, is_nested).unwrap().in_chain();
            filter.map(|it| it.of("", &["cn=a".to_owned()]))
        };
        assert_eq!(
            chain("(&(objectClass=group)(Member=%d))", true).unwrap(),
            "(|(&(objectClass=group)(member:1.2.840.113556.1.4.1941:=cn=a)))"
        );
        assert_eq!(chain("(member=%d)", false), None);
        assert_eq!(chain("(uniqueMember=%d)", true), None);

        let counts = |text, is_nested| GroupFilter::parse(text, is_nested).unwrap().counts_nested();
        assert!(!counts("(member=%d)", false) && counts("(member=%d)", true));
        assert!(counts("(member:1.2.840.113556.1.4.1941:=%d)", false));
    }
}
