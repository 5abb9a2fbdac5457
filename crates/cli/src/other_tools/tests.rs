//! Tests that the commands and flags of other Kafka tools are translated, or get a tip.

use clap::Subcommand;

use super::*;

/// The server adds `security` and other commands.
fn definition() -> Command {
    let root = Command::new("ottla").subcommand(Command::new("security"));
    let mut root = crate::Command::augment_subcommands(root);
    root.build();
    root
}

fn translated(line: &str) -> Result<String, String> {
    let words: Vec<OsString> = format!("ottla {line}").split(' ').map(Into::into).collect();
    let words = translate(definition(), &words).map_err(|it| it.to_string())?;
    Ok(words[1..].join(" ".as_ref()).into_string().unwrap())
}

fn command<'a>(root: &'a Command, names: &str) -> &'a Command {
    let descend = |command: &'a Command, name| command.find_subcommand(name).expect(names);
    names.split(' ').fold(root, descend)
}

fn accepts(command: &Command, flag: &str) -> bool {
    let is_own = find_flag(command, flag).is_some() || names_argument(command, flag);
    is_own || command.get_subcommands().any(|it| accepts(it, flag))
}

#[test]
fn table_names_only_commands_and_flags_that_exist() {
    let root = definition();
    for rule in rules() {
        let scope = match rule.scope {
            "*" | "ottla" => &root,
            names => command(&root, names),
        };
        match rule.meaning {
            Meaning::Command(names) => _ = command(&root, names),
            Meaning::Flags(flags) => {
                let first = flags.split_whitespace().next();
                assert!(first.is_none_or(|it| accepts(scope, it)), "{flags}");
            }
            Meaning::Tip(tip) => {
                let words = tip.split([' ', ',', ';', '`']);
                for flag in words.filter(|it| it.starts_with("--") && *it != "--version") {
                    assert!(accepts(&root, flag), "{tip}");
                }
            }
        }
    }
}

#[test]
fn foreign_words_are_translated_and_values_are_not() {
    for (given, ours) in [
        ("kafka-topics.sh --topic list --delete", "topic delete list"),
        ("topic alter-config t --delete a", "topic alter t --unset a"),
        ("--brokers list topic ls", "topic list --bootstrap list"),
        ("produce in.txt -t t -v -t", "produce t in.txt -v -t"),
        ("consume -tt -c5 -o-2", "consume t --count=5 --from=-2"),
        ("consume -e -- -e", "consume --until end -- -e"),
        ("ready --brokers 3 --other", "ready --brokers 3 --other"),
        ("group delete --group g -t t", "group delete g --topic t"),
        (
            "group --to-latest --reset-offsets",
            "group reset --to latest",
        ),
        ("unknown --from-beginning", "unknown --from-beginning"),
    ] {
        assert_eq!(translated(given).as_deref(), Ok(ours));
    }
}

#[test]
fn words_with_another_meaning_get_a_tip() {
    for (given, tip) in [
        ("group --group g --delete-offsets", "--topic TOPIC"),
        ("group reset g --to-latest --execute=no", "remove its value"),
        ("topic delete --topic --yes", "after --"),
        ("-b a:1 -L", "ottla cluster describe"),
        ("user add a --password b", "--password-file"),
    ] {
        let error = translated(given).unwrap_err();
        assert!(error.contains(tip), "{given}: {error}");
    }
}
