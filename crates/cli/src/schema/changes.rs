//! The subcommands of `ottla schema` that check, add and delete versions.

use std::path::{Path, PathBuf};

use clap::Args;
use ottla_machine::quoted;
use ottla_operations::schemas::{history, level, optional};
use ottla_operations::units::count;
use ottla_schema_client::{ErrorKind, Registry, Verdict, Which};
use serde_json::json;

use super::file::{Details, File};
use super::views::table;
use crate::context::Context;
use crate::error::{Error, Result, UNKNOWN_SUBJECT};
use crate::flags::Confirm;
use crate::input;

#[derive(Args, Debug)]
#[command(after_help = "Examples:
  ottla schema register orders-value order.avsc
  ottla schema register orders-value order.proto --reference money.proto=money@1")]
pub(crate) struct Register {
    /// The subject, which is TOPIC-value or TOPIC-key for most serializers
    subject: String,
    /// The schema
    file: PathBuf,
    #[command(flatten)]
    details: Details,
    /// Ignore differences in order and in qualified names when comparing with existing versions
    #[arg(long)]
    normalize: bool,
}

#[derive(Args, Debug)]
#[command(after_help = "Examples:
  ottla schema check orders-value order.avsc

The exit code is 1 if the schema is incompatible, and 2 if it is invalid.")]
pub(crate) struct Check {
    #[command(flatten)]
    schema: Register,
    /// Check only this version [default: those that the compatibility level selects]
    #[arg(long, value_name = "VERSION")]
    against: Option<Which>,
}

#[derive(Args, Debug)]
#[command(after_help = "Examples:
  ottla schema delete orders-value 1
  ottla schema delete orders-value --permanent --dry-run")]
pub(crate) struct Delete {
    /// The subject
    subject: String,
    /// The version [default: all]
    #[arg(id = "number", value_name = "VERSION")]
    version: Option<Which>,
    /// Also forget the schemas, so that records with their ids can no longer be decoded
    #[arg(long)]
    permanent: bool,
    #[command(flatten)]
    confirm: Confirm,
}

impl Register {
    fn read(&self, registry: &Registry) -> Result<File> {
        let file = self.details.read_for(&self.subject, &self.file, registry);
        let is_swapped = !self.file.exists() && Path::new(&self.subject).is_file();
        file.map_err(|why| match is_swapped {
            true => why.hint("The subject comes before the file."),
            false => why,
        })
    }

    /// A rejection with each reason on a line of its own, if the registry lists them.
    fn reasons(&self, file: &File, registry: &Registry) -> Option<Error> {
        let verdict = registry.check(&self.subject, None, &file.definition, self.normalize);
        let verdict = verdict.ok().filter(|it| !it.messages.is_empty())?;
        let level = level(registry, Some(&self.subject)).ok()?.value;
        let (path, name) = (input::name(&self.file), quoted(&self.subject));
        let why = format!("{path} is incompatible with {name} at level {level}");
        Some((verdict.messages.iter()).fold(Error::failed(why), Error::hint))
    }
}

pub(super) fn register(arguments: &Register, registry: &Registry, cx: &Context) -> Result {
    cx.resolved()?.check_writable()?;
    let (subject, normalize) = (&arguments.subject, arguments.normalize);
    let file = arguments.read(registry)?;
    let find = || registry.look_up(subject, &file.definition, normalize, false);
    let existing = optional(find()).map_err(|why| file.explain(why))?;
    let (is_new, name) = (existing.is_none(), quoted(subject));
    let (id, version) = match existing {
        Some(it) => (it.id, it.version),
        None => {
            let registered = registry.register(subject, &file.definition, normalize);
            let id = registered.map_err(|why| match why.kind {
                ErrorKind::Incompatible => (arguments.reasons(&file, registry))
                    .unwrap_or_else(|| why.into())
                    .hint("`ottla schema diff SUBJECT --file FILE` shows the changes."),
                _ => file.explain(why),
            })?;
            // The response of an older registry has no version.
            let uses = registry.uses(id, false)?.into_iter();
            let version = uses.filter(|it| it.0 == *subject).map(|it| it.1).max();
            (id, version.map_or_else(|| find().map(|it| it.version), Ok)?)
        }
    };
    let object = json!({"subject": subject, "version": version, "id": id, "created": is_new});
    cx.out.result(
        &object,
        match is_new {
            true => format!("Registered version {version} of {name} with id {id}."),
            false => format!("Version {version} of {name} already has this schema, with id {id}."),
        },
    )
}

pub(super) fn check(arguments: &Check, registry: &Registry, cx: &Context) -> Result {
    let Register {
        subject,
        file: path,
        normalize,
        ..
    } = &arguments.schema;
    let file = arguments.schema.read(registry)?;
    let verdict = match registry.check(subject, arguments.against, &file.definition, *normalize) {
        Err(why) if why.code == Some(UNKNOWN_SUBJECT) && arguments.against.is_none() => Verdict {
            is_compatible: file.parsed.is_ok(),
            messages: Vec::new(),
        },
        verdict => verdict.map_err(|why| file.explain(why))?,
    };
    // Some registries call an invalid schema incompatible.
    if let (Err(invalid), false) = (file.parsed, verdict.is_compatible) {
        return Err(invalid);
    }
    let (name, is_compatible) = (quoted(subject), verdict.is_compatible);
    if optional(registry.versions(subject, false))?.is_none() {
        cx.out.warn(format!(
            "subject {name} does not exist, so any valid schema is compatible"
        ));
    }
    let level = level(registry, Some(subject))?.value;
    let object = json!({"subject": subject, "level": level, "compatible": is_compatible, "reasons": verdict.messages});
    let relation = if is_compatible {
        "compatible"
    } else {
        "incompatible"
    };
    let text = format!(
        "{} is {relation} with {name} at level {level}.",
        input::name(path)
    );
    cx.out.result(&object, text)?;
    let mut reasons = verdict.messages.iter();
    reasons.try_for_each(|it| cx.out.line(format!("  {it}")))?;
    is_compatible.then_some(()).ok_or_else(Error::silent)
}

pub(super) fn delete(arguments: &Delete, registry: &Registry, cx: &Context) -> Result {
    let (subject, permanent) = (&arguments.subject, arguments.permanent);
    let mut versions = history(registry, subject, permanent)?;
    let name = quoted(subject);
    // `latest` may be another version by the time the user has confirmed.
    let number = arguments.version.map(|which| match which {
        Which::Number(number) => Ok(number),
        Which::Latest => registry.version(subject, which, false).map(|it| it.version),
    });
    let number = number.transpose()?;
    versions.retain(|it| number.is_none_or(|number| it.version == number));
    let what = match number {
        Some(number) if versions.is_empty() => {
            return Err(Error::failed(format!(
                "subject {name} has no version {number}"
            )));
        }
        Some(number) => format!("version {number} of {name}"),
        None => format!("subject {name} with {}", count(versions.len(), "version")),
    };
    let verb = if permanent {
        "permanently delete"
    } else {
        "soft-delete"
    };
    let plan = table(&versions);
    if !cx.confirm_in(
        registry,
        arguments.confirm,
        &format!("{verb} {what}"),
        &plan,
    )? {
        return Ok(());
    }
    let delete = |permanent| match number {
        Some(it) => registry
            .delete_version(subject, Which::Number(it), permanent)
            .map(|it| vec![it]),
        None => registry.delete_subject(subject, permanent),
    };
    let is_live = versions.iter().any(|it| !it.deleted);
    if permanent && is_live {
        delete(false)?;
    }
    let deleted = delete(permanent).map_err(|why| match permanent && is_live {
        true => Error::from(why).hint("The soft deletion that precedes it has succeeded."),
        false => why.into(),
    })?;
    let object = json!({"subject": subject, "versions": deleted, "permanent": permanent});
    cx.out.result(
        &object,
        match permanent {
            true => format!("Permanently deleted {what}."),
            false => format!("Soft-deleted {what}. Existing records can still be decoded."),
        },
    )
}
