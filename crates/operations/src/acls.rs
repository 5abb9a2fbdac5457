//! Finds ACLs that can never match. Kafka stores them without complaint, so a mistyped rule that
//! denies would protect nothing.

use std::net::IpAddr;

use ottla_client::admin::{Acl, PatternType, ResourceType};

use crate::names;

/// Completes and checks the principal of a new ACL or token.
pub fn parse_principal(text: &str) -> Result<String, String> {
    let principal = complete_principal(text)?;
    for part in principal.splitn(2, ':') {
        names::parse(part).map_err(|why| format!("this would never match, because {why}"))?;
    }
    Ok(principal)
}

/// A principal for a list, with quotes around a part that could pass for another.
pub fn shown_principal(principal: &str) -> String {
    let parts: Vec<_> = principal.splitn(2, ':').map(names::shown).collect();
    parts.join(":")
}

/// Completes a principal that selects existing ACLs. A name without a type is a user.
pub fn complete_principal(text: &str) -> Result<String, String> {
    match text.split_once(':').unwrap_or(("User", text)) {
        (kind, name) if kind.is_empty() || name.is_empty() => {
            Err("expected NAME or TYPE:NAME".into())
        }
        (kind, _) if kind != "User" && kind.eq_ignore_ascii_case("user") => {
            Err("this would never match: write User with a capital U".into())
        }
        (kind, name) => Ok(format!("{kind}:{name}")),
    }
}

/// Fails if no request can match the ACL. Returns a warning if a name is legal but probably
/// not meant literally, such as one with an asterisk.
pub fn check(acl: &Acl) -> Result<Option<String>, String> {
    let Acl {
        principal,
        name,
        host,
        ..
    } = acl;
    parse_principal(principal).map_err(|why| format!("the principal {principal}: {why}"))?;
    names::parse(name).map_err(|why| format!("the name would never match, because {why}"))?;
    names::parse(host).map_err(|why| format!("the host would never match, because {why}"))?;
    let address = host.split_once('/').map_or(&**host, |it| it.0);
    if host != "*" && address.parse::<IpAddr>().is_err() {
        return Err(format!(
            "the host {host} would never match: use an IP address"
        ));
    }
    let is_wildcard = name == "*" && acl.pattern == PatternType::Literal;
    let is_legal = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
    let advice = "an asterisk is a wildcard only as a whole literal name, so use a prefixed \
                  pattern without it, or the literal name *";
    match (acl.resource_type == ResourceType::Topic, name.contains('*')) {
        _ if is_wildcard => {}
        (true, true) => return Err(format!("the topic {name} would never match: {advice}")),
        (true, false) if !name.chars().all(is_legal) => {
            return Err(format!(
                "the topic {name} would never match: a topic's name has only ASCII letters, \
                 digits, '.', '_' and '-'"
            ));
        }
        (false, true) => return Ok(Some(format!("{name} matches only itself: {advice}"))),
        (false, false) if name.contains(',') && acl.resource_type != ResourceType::User => {
            return Ok(Some(format!("{name} {NO_LIST}")));
        }
        (_, false) => {}
    }
    Ok(doubt(principal).map(|why| format!("{principal} {why}")))
}

const NO_LIST: &str = "is one name, not a list: add an ACL for each name";

fn doubt(principal: &str) -> Option<&'static str> {
    let (kind, name) = principal.split_once(':')?;
    // The name of a certificate is a list of attributes, such as `CN=dana,OU=ops`.
    let is_distinguished = name.contains('=');
    if name.contains('*') && name != "*" {
        Some("matches only itself: the only wildcard for principals is User:*")
    } else if kind != "User" {
        Some("matches no user: the principal of a user starts with User:")
    } else if is_distinguished && (name.contains(", ") || name.contains(" = ")) {
        Some("may match no certificate: brokers write no spaces between the parts of its name")
    } else if !is_distinguished && name.contains(',') {
        Some(NO_LIST)
    } else {
        None
    }
}

#[cfg(test)]
mod tests {
    use ottla_client::admin::AclOperation;

    use super::*;

    #[test]
    fn rules_that_cannot_match_are_rejected_and_doubtful_ones_cause_a_warning() {
        use PatternType::{Literal, Prefixed};
        use ResourceType::{Group, Topic};
        for (principal, kind, name, pattern, host, expected) in [
            ("User:*", Topic, "*", Literal, "*", Ok(false)),
            ("User:a", Topic, "pay.", Prefixed, "10.0.0.0/8", Ok(false)),
            ("User:a", Topic, "pay*", Literal, "*", Err(())),
            ("User:a", Topic, "*", Prefixed, "*", Err(())),
            ("User:a", Topic, "a,b", Literal, "*", Err(())),
            ("User:a", Topic, "a", Literal, "localhost", Err(())),
            ("user:a", Topic, "a", Literal, "*", Err(())),
            ("User:a ", Topic, "a", Literal, "*", Err(())),
            ("User: a", Topic, "a", Literal, "*", Err(())),
            (" User:a", Topic, "a", Literal, "*", Err(())),
            ("User:a", Group, "a\u{a0}", Literal, "*", Err(())),
            ("User:CN=a b,OU=c", Topic, "a", Literal, "*", Ok(false)),
            ("User:CN=a, OU=c", Topic, "a", Literal, "*", Ok(true)),
            ("User:a,b", Topic, "a", Literal, "*", Ok(true)),
            ("Users:a", Topic, "a", Literal, "*", Ok(true)),
            ("User:a", Group, "a,b", Literal, "*", Ok(true)),
            ("User:a", Group, "app*", Literal, "*", Ok(true)),
            ("User:a", Group, "*", Prefixed, "*", Ok(true)),
            ("User:app-*", Group, "a b", Literal, "::1", Ok(true)),
        ] {
            let acl = Acl {
                pattern,
                host: host.to_owned(),
                ..Acl::allow(principal, AclOperation::Read, kind, name)
            };
            let actual = check(&acl).map(|it| it.is_some()).map_err(drop);
            assert_eq!(actual, expected, "{acl:?}");
        }
    }
}
