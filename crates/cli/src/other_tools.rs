//! Users bring command lines from Kafka's tools, kcat and rpk, for which clap suggests a wrong flag
//! or none. This module translates such a line, or names what to use instead. `other_tools.txt` has
//! the words.
//!
//! Invariant: it sees only lines that clap has rejected, so it cannot change what a valid one means.

use std::collections::VecDeque;
use std::ffi::OsString;

use clap::error::ErrorKind;
use clap::{Arg, Command};

#[cfg(test)]
mod tests;

const TABLE: &str = include_str!("other_tools.txt");
const NEEDS_VALUE: &str = "give it a value; one that starts with a hyphen goes last, after --";

#[derive(Clone, Copy)]
enum Meaning {
    /// The names of a command, after `ottla`.
    Command(&'static str),
    Flags(&'static str),
    Tip(&'static str),
}

/// One line of the table.
struct Rule {
    scope: &'static str,
    words: &'static str,
    meaning: Meaning,
}

fn rules() -> Vec<Rule> {
    let mut rules = Vec::new();
    let mut scope = "";
    for line in TABLE.lines() {
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        if let Some(name) = line.strip_prefix('[') {
            scope = name.trim_end_matches(']');
            continue;
        }
        let (words, meaning) = if let Some((words, tip)) = line.split_once(" ? ") {
            (words, Meaning::Tip(tip))
        } else if let Some((words, names)) = line.split_once(" => ottla ") {
            (words, Meaning::Command(names))
        } else {
            let (words, flags) = line.split_once(" =>").expect("a rule has a meaning");
            (words, Meaning::Flags(flags.trim()))
        };
        rules.push(Rule {
            scope,
            words,
            meaning,
        });
    }
    rules
}

/// Rewrites the arguments that clap has rejected, or fails with a tip. It leaves unknown words to
/// clap. The first argument is the program's name.
pub fn translate(
    mut definition: Command,
    arguments: &[OsString],
) -> Result<Vec<OsString>, clap::Error> {
    // This gives the subcommands the global flags.
    definition.build();
    let mut line = Line {
        root: &definition,
        rules: rules(),
        path: Vec::new(),
        words: arguments.iter().skip(1).cloned().collect(),
    };
    while line.command().has_subcommands() && line.descend()? {}
    let rest = line.translate_flags()?;
    let names = line.path.iter().map(OsString::from);
    let program = arguments.first().cloned();
    Ok(program.into_iter().chain(names).chain(rest).collect())
}

struct Line<'a> {
    root: &'a Command,
    rules: Vec<Rule>,
    /// The names of the command so far.
    path: Vec<&'a str>,
    /// The other arguments.
    words: VecDeque<OsString>,
}

impl<'a> Line<'a> {
    fn command(&self) -> &'a Command {
        let descend = |command: &'a Command, name: &&str| {
            let found = command.find_subcommand(name);
            found.expect("the table names only commands that exist")
        };
        self.path.iter().fold(self.root, descend)
    }

    /// The meanings of a word in one section of the table.
    fn meanings(&self, scope: &str, word: &str) -> impl Iterator<Item = Meaning> {
        let matches = move |rule: &&Rule| {
            rule.scope == scope && rule.words.split(' ').any(|known| known == word)
        };
        self.rules.iter().filter(matches).map(|rule| rule.meaning)
    }

    fn scope(&self) -> String {
        match self.path.is_empty() {
            true => "ottla".to_owned(),
            false => self.path.join(" "),
        }
    }

    /// Takes the word that selects a subcommand. Returns false if there is none.
    fn descend(&mut self) -> Result<bool, clap::Error> {
        // Kafka's tools and kcat select their action with a flag in any position.
        let is_action = |word: &OsString| {
            let flag = word.to_str().filter(|it| it.starts_with('-'));
            let meaning = flag.and_then(|it| self.meanings(&self.scope(), it).next());
            matches!(meaning, Some(Meaning::Command(_)))
        };
        let action = || self.words.iter().position(is_action);
        let Some(at) = self.first_name().or_else(action) else {
            return Ok(false);
        };
        let word = self.words[at].to_string_lossy().into_owned();
        let name = word.trim_start_matches("kafka-").trim_end_matches(".sh");
        let meaning = self.meanings(&self.scope(), name).next();
        match (self.command().find_subcommand(name), meaning) {
            (Some(subcommand), _) => self.path.push(subcommand.get_name()),
            (None, Some(Meaning::Command(names))) => self.path = names.split(' ').collect(),
            (None, Some(Meaning::Tip(tip))) => return Err(self.error(&word, tip)),
            (None, Some(Meaning::Flags(_)) | None) => return Ok(false),
        }
        self.words.remove(at);
        Ok(true)
    }

    /// The position of the first word that is not a connection flag, unless it is another flag.
    fn first_name(&self) -> Option<usize> {
        let connecting = self.root.find_subcommand("doctor")?;
        let mut at = 0;
        loop {
            let word = self.words.get(at)?.to_str()?;
            let Some((name, attached)) = split_flag(word) else {
                return Some(at);
            };
            let name = match self.meanings("*", name).next() {
                Some(Meaning::Flags(ours)) => ours,
                _ => name,
            };
            let has_next = takes_value(find_flag(connecting, name)?) && attached.is_none();
            at += 1 + usize::from(has_next);
        }
    }

    /// The meaning of a flag that the command does not have.
    fn foreign_flag(&self, name: &str) -> Option<Meaning> {
        let command = self.command();
        let parents = (1..self.path.len()).rev();
        let mut scopes = vec![self.scope()];
        scopes.extend(parents.map(|length| self.path[..length].join(" ")));
        if self.path.is_empty() || find_flag(command, "--bootstrap").is_some() {
            scopes.push("*".to_owned());
        }
        let applies = |meaning: &Meaning| match meaning {
            Meaning::Command(_) => false,
            Meaning::Flags(flags) => flags.split_whitespace().next().is_none_or(|first| {
                find_flag(command, first).is_some() || names_argument(command, first)
            }),
            Meaning::Tip(_) => true,
        };
        let mut all = scopes.iter().flat_map(|scope| self.meanings(scope, name));
        all.find(applies)
    }

    /// Returns the arguments after the command's names.
    fn translate_flags(&mut self) -> Result<Vec<OsString>, clap::Error> {
        let command = self.command();
        // A topic comes before the files of `produce`, wherever its flag was.
        let mut positional = Vec::new();
        let mut rest = Vec::new();
        while let Some(word) = self.words.pop_front() {
            let Some((name, attached)) = word.to_str().and_then(split_flag) else {
                self.reject_foreign_subcommand(&word.to_string_lossy())?;
                let ends_flags = word == "--";
                rest.push(word);
                if ends_flags {
                    rest.extend(self.words.drain(..));
                }
                continue;
            };
            if let Some(flag) = find_flag(command, name) {
                let has_next = takes_value(flag) && attached.is_none();
                rest.push(word);
                if has_next {
                    rest.extend(self.words.pop_front());
                }
            } else if names_argument(command, name) {
                let value = attached.map(OsString::from);
                match value.or_else(|| self.words.pop_front()) {
                    Some(value) if !value.to_string_lossy().starts_with('-') => {
                        positional.push(value);
                    }
                    // As an argument, the value would be read as a flag.
                    _ => {
                        return Err(self.error(name, NEEDS_VALUE));
                    }
                }
            } else {
                match self.foreign_flag(name) {
                    Some(Meaning::Flags(flags)) => self.replace(name, attached, flags)?,
                    Some(Meaning::Tip(tip)) => return Err(self.error(name, tip)),
                    Some(Meaning::Command(_)) | None => rest.push(word),
                }
            }
        }
        positional.append(&mut rest);
        Ok(positional)
    }

    /// Fails if the word is a subcommand in another tool, as in `cluster config get`.
    fn reject_foreign_subcommand(&self, word: &str) -> Result<(), clap::Error> {
        let command = self.command();
        if command.has_subcommands() || command.get_positionals().next().is_some() {
            // The word may be an argument, or `descend` has left it to clap.
            return Ok(());
        }
        match self.meanings(&self.scope(), word).next() {
            Some(Meaning::Tip(tip)) => Err(self.error(word, tip)),
            _ => Ok(()),
        }
    }

    /// Puts our flags in the place of one that has just been taken.
    fn replace(
        &mut self,
        name: &str,
        attached: Option<&str>,
        flags: &str,
    ) -> Result<(), clap::Error> {
        let command = self.command();
        let needs_value =
            find_flag(command, flags).is_some_and(takes_value) || names_argument(command, flags);
        let mut words: Vec<String> = flags.split_whitespace().map(Into::into).collect();
        match attached {
            None => {}
            Some(value) if needs_value => words = vec![format!("{flags}={value}")],
            Some(_) if name.starts_with("--") => return Err(self.error(name, "remove its value")),
            // Further short flags follow, as in `-eq`.
            Some(letters) => words.push(format!("-{letters}")),
        }
        for word in words.into_iter().rev() {
            self.words.push_front(word.into());
        }
        Ok(())
    }

    /// It shows only the name, because the value of a flag may be a password.
    fn error(&self, name: &str, tip: &str) -> clap::Error {
        let (kind, problem) = match name.starts_with('-') {
            true => (
                ErrorKind::UnknownArgument,
                format!("unexpected argument '{name}' found"),
            ),
            false => (
                ErrorKind::InvalidSubcommand,
                format!("unrecognized subcommand '{name}'"),
            ),
        };
        let mut command = self.command().clone();
        command.error(kind, format!("{problem}\n\n  tip: {tip}"))
    }
}

/// The name of a flag, and the rest of its word: `--count=5` and `-n5` both have `5`.
fn split_flag(word: &str) -> Option<(&str, Option<&str>)> {
    if !word.starts_with('-') || word == "-" || word == "--" {
        return None;
    }
    let (name, attached) = match word.starts_with("--") {
        true => word.split_once('=').unzip(),
        false => word.split_at_checked(2).filter(|_| 2 < word.len()).unzip(),
    };
    Some((name.unwrap_or(word), attached))
}

fn find_flag<'a>(command: &'a Command, name: &str) -> Option<&'a Arg> {
    command.get_arguments().find(|flag| {
        let aliases = flag.get_all_aliases().unwrap_or_default();
        let mut long = flag.get_long().into_iter().chain(aliases);
        let is_short = flag.get_short().is_some_and(|it| name == format!("-{it}"));
        is_short || long.any(|it| name.strip_prefix("--") == Some(it))
    })
}

fn takes_value(flag: &Arg) -> bool {
    flag.get_action().takes_values()
}

/// Whether a flag such as `--topic` has the name of the command's first argument.
fn names_argument(command: &Command, name: &str) -> bool {
    let first = command.get_positionals().next();
    let names = first.and_then(Arg::get_value_names).unwrap_or_default();
    let name = name.strip_prefix("--").unwrap_or_default();
    names.iter().any(|it| it.eq_ignore_ascii_case(name))
}
