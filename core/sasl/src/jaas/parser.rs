//! The JAAS grammar. An entry is `Class flag name=value ...;`, and a file consists of sections of
//! the form `Name { entries };`.

use std::collections::BTreeMap;

use super::entry::{JaasEntry, LoginModule};
use super::tokens::{JaasError, Position, Token, Tokens};
use crate::secret::Secret;

const FLAGS: [&str; 4] = ["required", "requisite", "sufficient", "optional"];

/// A parsed JAAS file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct JaasFile {
    sections: BTreeMap<String, Result<Vec<JaasEntry>, JaasError>>,
}

impl JaasFile {
    /// Parses a file. An unsupported login module is an error only when its section is used,
    /// because files often have a section for ZooKeeper or another program.
    pub fn parse(text: &str) -> Result<JaasFile, JaasError> {
        let mut tokens = Tokens::new(text)?;
        let mut sections = BTreeMap::new();
        loop {
            let (start, name) = match tokens.read()? {
                (_, Token::End) => return Ok(JaasFile { sections }),
                (at, Token::Text(name)) => (at, name),
                (at, _) => return Err(at.error("expected a section name, such as KafkaServer")),
            };
            expect(&mut tokens, '{', "expected { after the section name")?;
            let entries = entries(&mut tokens, &Token::Symbol('}'))?;
            expect(&mut tokens, ';', "expected ; after the section's }")?;
            let entries = entries.into_iter().map(RawEntry::resolve_in_file).collect();
            if sections.insert(name, entries).is_some() {
                return Err(start.error("an earlier section has the same name; merge them"));
            }
        }
    }

    /// The entries of a section, such as `KafkaServer`, or `None` if it is absent or empty.
    pub fn section(&self, name: &str) -> Result<Option<&[JaasEntry]>, JaasError> {
        match self.sections.get(name) {
            Some(Ok(entries)) if !entries.is_empty() => Ok(Some(entries)),
            Some(Err(error)) => Err(error.clone()),
            _ => Ok(None),
        }
    }
}

impl JaasEntry {
    /// Parses the value of `sasl.jaas.config`. As in Kafka, it must have exactly one entry.
    pub fn parse(text: &str) -> Result<JaasEntry, JaasError> {
        let mut tokens = Tokens::new(text)?;
        let mut entries = entries(&mut tokens, &Token::End)?.into_iter();
        match (entries.next(), entries.next()) {
            (Some(entry), None) => entry.resolve(),
            (_, Some(second)) => Err(second.at.error("only one login module is allowed here")),
            (None, None) => Err(tokens.read()?.0.error("expected a login module class")),
        }
    }
}

/// An entry whose class has not been checked yet.
struct RawEntry {
    at: Position,
    class: String,
    options: BTreeMap<String, Secret>,
}

impl RawEntry {
    fn resolve(self) -> Result<JaasEntry, JaasError> {
        let mut modules = LoginModule::ALL.into_iter();
        if let Some(module) = modules.find(|it| it.class() == self.class) {
            let options = self.options;
            return Ok(JaasEntry { module, options });
        }
        let problem = if self.class.ends_with(".Krb5LoginModule") {
            "Kerberos (GSSAPI) is not supported"
        } else {
            "this login module is not supported"
        };
        let [plain, scram, oauth] = LoginModule::ALL.map(LoginModule::class);
        let message = format!("{problem}; use {plain}, {scram} or {oauth}");
        Err(self.at.error(message))
    }

    /// Java expands system properties in files. Taken literally, one would be a guessable password.
    fn resolve_in_file(self) -> Result<JaasEntry, JaasError> {
        let at = self.at;
        let entry = self.resolve()?;
        let mut references = (entry.options.values()).filter_map(|it| it.expose().split_once("${"));
        if references.any(|(_, rest)| rest.contains('}')) {
            return Err(at.error(
                "an option of this entry refers to a Java system property with ${...}, which is \
                 not supported; write the value, or use sasl.jaas.config",
            ));
        }
        Ok(entry)
    }
}

fn expect(tokens: &mut Tokens<'_>, symbol: char, message: &str) -> Result<(), JaasError> {
    match tokens.read()? {
        (_, token) if token == Token::Symbol(symbol) => Ok(()),
        (at, _) => Err(at.error(message)),
    }
}

/// Parses entries up to and including `end`.
fn entries(tokens: &mut Tokens<'_>, end: &Token) -> Result<Vec<RawEntry>, JaasError> {
    let mut entries = Vec::new();
    loop {
        let (at, class) = match tokens.read()? {
            (_, token) if token == *end => return Ok(entries),
            (at, Token::Text(class)) => (at, class),
            (at, Token::End) => return Err(at.error("expected } at the end of the section")),
            (at, _) => return Err(at.error("expected a login module class")),
        };
        match tokens.read()? {
            (_, Token::Text(flag)) if FLAGS.iter().any(|it| it.eq_ignore_ascii_case(&flag)) => {}
            (at, _) => {
                return Err(at.error(
                    "expected required, requisite, sufficient or optional after the class",
                ));
            }
        }
        let options = options(tokens)?;
        entries.push(RawEntry { at, class, options });
    }
}

/// Parses options up to and including the semicolon. As in Java, a repeated option takes the last
/// value.
fn options(tokens: &mut Tokens<'_>) -> Result<BTreeMap<String, Secret>, JaasError> {
    let mut options = BTreeMap::new();
    loop {
        let name = match tokens.read()? {
            (_, Token::Symbol(';')) => return Ok(options),
            (_, Token::Text(name)) => name,
            (at, Token::End | Token::Symbol('}')) => {
                return Err(at.error("expected ; at the end of the entry"));
            }
            (at, _) => {
                return Err(at.error(
                    "expected an option or ; here: put values with special characters in double \
                     quotes",
                ));
            }
        };
        let message = "expected = after the option's name; in a value, write a quote as \\\"";
        expect(tokens, '=', message)?;
        match tokens.read()? {
            (_, Token::Text(value)) => options.insert(name, Secret::new(value)),
            (at, _) => return Err(at.error("expected a value in double quotes")),
        };
    }
}
