//! `ottla profile`: saves connections under a name.

use std::collections::BTreeMap;
use std::path::absolute;

use clap::{Args, Subcommand};
use ottla_machine::CollectBTree;
use ottla_operations::connection::{BOOTSTRAP, is_secret, setting_name};
use serde::Serialize;

use crate::client_properties;
use crate::context::{Cluster, Context};
use crate::error::{Error, Failures, Result};
use crate::flags::parse_pair;
use crate::output::Table;
use crate::profile_file::{Profile, Source, Store};
use crate::target::{Target, parse_settings};

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// List the profiles
    #[command(after_help = "Examples:\n  ottla profile list")]
    List,
    /// Show a profile without its secrets
    #[command(after_help = "Examples:\n  ottla profile show prod")]
    Show {
        /// The profile [default: the one that other commands would use]
        name: Option<String>,
    },
    /// Create or change a profile, from -b, --registry, --command-config, -X and the options below
    Set(Set),
    /// Choose the profile for commands that select no cluster
    #[command(after_help = "Examples:\n  ottla profile use staging\n  ottla profile use --none")]
    Use {
        /// The profile
        #[arg(required_unless_present = "none")]
        name: Option<String>,
        /// Use no profile
        #[arg(long, conflicts_with = "name")]
        none: bool,
    },
    /// Delete a profile
    #[command(after_help = "Examples:\n  ottla profile remove staging")]
    Remove {
        /// The profile
        name: String,
    },
}

#[derive(Args, Debug)]
#[command(after_help = "Examples:
  ottla profile set dev -b localhost:9092 --registry http://localhost:8081
  ottla profile set prod --command-config admin.properties --pin --read-only
  ottla profile set cloud -b broker:9093 -X security.protocol=SASL_SSL -X sasl.mechanism=PLAIN \\
      -X sasl.username=alice --from-command sasl.password='pass show kafka'")]
pub(crate) struct Set {
    /// The profile
    name: String,
    /// Read a setting from a file whenever the profile is used
    #[arg(long, value_name = "KEY=FILE", value_parser = parse_pair)]
    from_file: Vec<(String, String)>,
    /// Read a setting from an environment variable
    #[arg(long, value_name = "KEY=VARIABLE", value_parser = parse_pair)]
    from_env: Vec<(String, String)>,
    /// Read a setting from the output of a shell command
    #[arg(long, value_name = "KEY=COMMAND", value_parser = parse_pair)]
    from_command: Vec<(String, String)>,
    /// Remove a setting
    #[arg(long, value_name = "KEY")]
    unset: Vec<String>,
    /// Reject commands that change the cluster
    #[arg(long, conflicts_with = "writable")]
    read_only: bool,
    /// Undo --read-only
    #[arg(long)]
    writable: bool,
    /// Connect now, and later reject a cluster with another id
    #[arg(long, conflicts_with = "unpin")]
    pin: bool,
    /// Undo --pin
    #[arg(long)]
    unpin: bool,
}

/// A profile without its secrets.
#[derive(Serialize)]
struct Shown {
    profile: String,
    default: bool,
    bootstrap: Option<String>,
    read_only: bool,
    cluster_id: Option<String>,
    settings: BTreeMap<&'static str, String>,
}

impl Shown {
    fn load(store: &Store, name: &str) -> Result<Shown> {
        let profile = store.load(name)?;
        let settings = profile.settings.into_iter().map(|(key, (source, text))| {
            let shown = match source.key() {
                Some(source) => format!("({source}: {text})"),
                None if is_secret(key, &text) => "(hidden)".to_owned(),
                None => text,
            };
            (key, shown)
        });
        let mut settings: BTreeMap<_, _> = settings.collect_btree();
        Ok(Shown {
            profile: name.to_owned(),
            default: store.default_name()?.as_deref() == Some(name),
            bootstrap: settings.remove(BOOTSTRAP),
            read_only: profile.read_only,
            cluster_id: profile.cluster_id,
            settings,
        })
    }
}

pub(crate) fn run(command: Command, cx: &Context) -> Result {
    let store = Store::open()?;
    match command {
        Command::List => list(&store, cx),
        Command::Show { name } => show(&store, name, cx),
        Command::Set(arguments) => set(&store, &arguments, cx),
        Command::Use { name, .. } => {
            name.as_deref().map(|it| store.load(it)).transpose()?;
            store.set_default(name.as_deref())?;
            let text = name
                .as_ref()
                .map_or("There is no default profile.".into(), |it| {
                    format!("The default profile is {it}.")
                });
            cx.out.result(&serde_json::json!({ "profile": name }), text)
        }
        Command::Remove { name } => {
            store.remove(&name)?;
            let object = serde_json::json!({ "profile": name });
            cx.out.result(&object, format!("Removed profile {name}."))
        }
    }
}

fn list(store: &Store, cx: &Context) -> Result {
    let mut failures = Failures::default();
    let names = store.names()?;
    let profiles = names
        .iter()
        .filter_map(|it| failures.check(Shown::load(store, it)));
    let header = ["PROFILE", "BOOTSTRAP", "DEFAULT", "READ-ONLY", "PINNED-TO"];
    let flag = |is_set: bool| if is_set { "yes" } else { "" }.to_owned();
    let table = Table::of(profiles, header, |it| {
        let (bootstrap, id) = (it.bootstrap.clone(), it.cluster_id.clone());
        let (bootstrap, id) = (bootstrap.unwrap_or_default(), id.unwrap_or_default());
        [
            it.profile.clone(),
            bootstrap,
            flag(it.default),
            flag(it.read_only),
            id,
        ]
    });
    cx.out
        .list(&table, "No profiles. `ottla profile set` creates one.")?;
    failures.finish()
}

fn show(store: &Store, name: Option<String>, cx: &Context) -> Result {
    let name = match name {
        Some(name) => Some(name),
        None => Target::of(&cx.flags)?.profile,
    };
    let name = name.ok_or_else(|| Error::usage("no profile is selected: name one"))?;
    let shown = Shown::load(store, &name)?;
    cx.out.object(&shown)?;
    cx.out.fields(&[
        ("Profile", name.clone()),
        ("File", store.path(&name)?.display().to_string()),
        ("Bootstrap", shown.bootstrap.unwrap_or_default()),
        (
            "Read-only",
            if shown.read_only { "yes" } else { "no" }.into(),
        ),
        ("Pinned to", shown.cluster_id.unwrap_or_default()),
    ])?;
    cx.out
        .section(&Table::of(shown.settings, ["SETTING", "VALUE"], |it| {
            [it.0.into(), it.1.clone()]
        }))
}

fn set(store: &Store, arguments: &Set, cx: &Context) -> Result {
    let name = &arguments.name;
    if cx.flags.profile.is_some() {
        return Err(Error::usage(
            "`profile set` takes the name as an argument, not --profile",
        ));
    }
    let mut profile = match store.path(name)?.exists() {
        true => store.load(name)?,
        false => Profile::default(),
    };
    for key in &arguments.unset {
        profile.settings.remove(setting_name(key)?);
    }
    profile.settings.extend(new_settings(arguments, cx)?);
    if profile
        .settings
        .get(BOOTSTRAP)
        .is_none_or(|it| it.1.trim().is_empty())
    {
        return Err(Error::usage(format!(
            "profile {name} needs brokers: add -b HOST:PORT"
        )));
    }
    profile.read_only = arguments.read_only || profile.read_only && !arguments.writable;
    if arguments.pin || arguments.unpin {
        profile.cluster_id = None;
    }
    if arguments.pin {
        let target = Target {
            timeout: cx.flags.timeout,
            ..Target::default()
        };
        let mut resolved = target.resolve_with(Some((name, profile.clone())), &cx.out)?;
        resolved.add_password()?;
        profile.cluster_id = Some(Cluster::connect(&resolved)?.description.cluster_id);
    }
    store.save(name, &profile)?;
    let text = format!("Saved profile {name} in {}.", store.path(name)?.display());
    cx.out.result(&Shown::load(store, name)?, text)
}

/// The settings in the arguments, in ascending order of precedence.
fn new_settings(arguments: &Set, cx: &Context) -> Result<Vec<(&'static str, (Source, String))>> {
    let given = parse_settings(&cx.flags.registry, &cx.flags.settings)?;
    let mut literals = match &cx.flags.command_config {
        Some(file) => client_properties::read(file, &given, &cx.out)?,
        None => Vec::new(),
    };
    literals.extend(cx.flags.bootstrap.clone().map(|it| (BOOTSTRAP, it)));
    literals.extend(given);
    let literals = literals
        .into_iter()
        .map(|(key, it)| (key, (Source::Literal, it)));
    let mut settings: Vec<_> = literals.collect();
    for (source, pairs) in [
        (Source::File, &arguments.from_file),
        (Source::Variable, &arguments.from_env),
        (Source::Command, &arguments.from_command),
    ] {
        for (key, text) in pairs {
            settings.push((setting_name(key)?, (source, text.clone())));
        }
    }
    // The profile must work from any directory. `probe` is librdkafka's word for the system's CAs.
    for (key, (source, text)) in &mut settings {
        let is_location = *source == Source::Literal && key.ends_with(".location");
        if *source == Source::File || is_location && !text.is_empty() && text != "probe" {
            let path = absolute(&*text).map_err(|why| Error::usage(why).within(*key))?;
            *text = path.display().to_string();
        }
    }
    Ok(settings)
}
