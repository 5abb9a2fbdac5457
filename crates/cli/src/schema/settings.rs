//! The subcommands of `ottla schema` for compatibility levels and modes.

use clap::Args;
use ottla_machine::quoted;
use ottla_operations::mirror::skip_uncopied_ids;
use ottla_operations::schemas::{self, LEVELS, Setting, optional};
use ottla_schema_client::Registry;
use serde_json::json;

use crate::context::Context;
use crate::error::{Error, Result};

/// The code with which a registry rejects import mode if it has schemas.
const NOT_PERMITTED: i32 = 42205;
const MODES: [&str; 4] = ["READWRITE", "READONLY", "READONLY_OVERRIDE", "IMPORT"];

#[derive(Args, Debug)]
#[command(after_help = "Examples:
  ottla schema compatibility
  ottla schema compatibility orders-value --set FULL_TRANSITIVE")]
pub(crate) struct Compatibility {
    /// The subject [default: the global level]
    subject: Option<String>,
    /// The new level
    #[arg(long, value_name = "LEVEL", value_parser = LEVELS, ignore_case = true)]
    set: Option<String>,
    /// Make the subject use the global configuration
    #[arg(long, requires = "subject", conflicts_with = "set")]
    unset: bool,
}

#[derive(Args, Debug)]
#[command(after_help = "Examples:
  ottla schema mode
  ottla schema mode orders-value --set READONLY")]
pub(crate) struct Mode {
    /// The subject [default: the global mode]
    subject: Option<String>,
    /// The new mode
    #[arg(long, value_name = "MODE", value_parser = MODES, ignore_case = true)]
    set: Option<String>,
    /// Make the subject use the global mode
    #[arg(long, requires = "subject", conflicts_with = "set")]
    unset: bool,
    /// Enter import mode although there are schemas
    #[arg(long, requires = "set")]
    force: bool,
}

pub(super) fn compatibility(
    arguments: &Compatibility,
    registry: &Registry,
    cx: &Context,
) -> Result {
    let subject = arguments.subject.as_deref();
    if arguments.set.is_some() || arguments.unset {
        cx.resolved()?.check_writable()?;
        schemas::set_level(registry, subject, arguments.set.as_deref())?;
    }
    print(
        "level",
        subject,
        schemas::level(registry, subject)?,
        registry,
        cx,
    )
}

pub(super) fn mode(arguments: &Mode, registry: &Registry, cx: &Context) -> Result {
    let subject = arguments.subject.as_deref();
    if let Some(mode) = &arguments.set {
        cx.resolved()?.check_writable()?;
        let (mode, force) = (mode.to_ascii_uppercase(), arguments.force);
        if subject.is_none()
            && mode != "IMPORT"
            && let Some(id) = skip_uncopied_ids(registry)?
        {
            cx.out.note(format!(
                "New schemas get ids from {id}, because records may have lower ones that were never imported."
            ));
        }
        match registry.set_mode(subject, &mode, force) {
            Err(why) if mode == "IMPORT" && !force && why.code == Some(NOT_PERMITTED) => {
                return Err(Error::from(why).hint("Add --force to keep the existing schemas."));
            }
            result => result?,
        }
    } else if let Some(subject) = subject.filter(|_| arguments.unset) {
        cx.resolved()?.check_writable()?;
        optional(registry.delete_mode(subject))?;
    }
    print(
        "mode",
        subject,
        schemas::mode(registry, subject)?,
        registry,
        cx,
    )
}

fn print(
    name: &str,
    subject: Option<&str>,
    setting: Setting,
    registry: &Registry,
    cx: &Context,
) -> Result {
    // A setting may precede its subject, but the name may also be mistyped.
    if let Some(subject) = subject
        && optional(registry.versions(subject, false))?.is_none()
    {
        cx.out
            .warn(format!("subject {} has no versions", quoted(subject)));
    }
    let Setting {
        value,
        is_inherited,
    } = setting;
    let object = json!({"subject": subject, name: value, "inherited": is_inherited});
    cx.out.result(
        &object,
        match is_inherited {
            true => format!("{value} (the global {name})"),
            false => value,
        },
    )
}
