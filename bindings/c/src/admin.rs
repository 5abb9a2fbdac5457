//! The admin client, whose operations take and return JSON.

use std::ffi::c_int;
use std::mem::MaybeUninit;

use ottla::client::{Admin, Blocking};

use crate::client::{OttlaClientOptions, configure, status};
use crate::error::{OttlaError, call, release, text};
use crate::handles::{OttlaAdmin, OttlaJson};
use crate::operation::{OttlaOperation, OttlaResult, Task, start};
use crate::pointers::{Text, fill, given};
use crate::signal::Signal;

/// Creates an admin client. It returns immediately and connects in the background.
///
/// `servers`: a comma-separated list of `HOST:PORT`.
/// `options`: NULL for the defaults.
/// `admin`: output. Free it with `ottla_admin_free`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ottla_admin_new(
    servers: Text,
    options: *const OttlaClientOptions,
    admin: Option<&mut MaybeUninit<Option<Box<OttlaAdmin>>>>,
) -> Option<Box<OttlaError>> {
    let make = || {
        // SAFETY: the C caller guarantees that its pointers are valid.
        let (builder, _) = unsafe { configure(Admin::builder, servers, options) }?;
        Ok(OttlaAdmin {
            signal: Signal::new()?,
            client: builder.build()?,
        })
    };
    call(|| fill(admin, "the output pointer for the admin client", make))
}

/// Rejects NULL and a client from before `fork`.
pub(crate) fn usable(admin: Option<&OttlaAdmin>) -> Result<&OttlaAdmin, OttlaError> {
    let admin = given(admin, "the admin client")?;
    admin.signal.check_process()?;
    Ok(admin)
}

fn run(admin: Option<&OttlaAdmin>, name: Text, arguments: Text) -> Result<Task, OttlaError> {
    let admin = usable(admin)?;
    let name = name.read("the operation's name")?;
    let arguments = arguments.read_optional("the JSON of the arguments")?;
    let output = admin.client.run_json(name, arguments.unwrap_or("{}"))?;
    Task::new(&admin.signal, || async {
        let json = Some(Box::new(OttlaJson(text(&output.await?))));
        Ok(OttlaResult {
            json,
            ..OttlaResult::default()
        })
    })
}

/// Runs an admin operation, with retries for up to `default.api.timeout.ms`.
///
/// `name`: such as `create_topic`. The error for an unknown name lists all names.
/// `arguments`: a JSON object, such as `{"topic": "orders", "partitions": 3}`. NULL means `{}`.
/// `json`: optional output. Free it with `ottla_json_free`.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_admin_run(
    admin: Option<&OttlaAdmin>,
    name: Text,
    arguments: Text,
    json: Option<&mut MaybeUninit<Option<Box<OttlaJson>>>>,
) -> Option<Box<OttlaError>> {
    call(|| {
        let place = json.map(|place| place.write(None));
        let result = run(admin, name, arguments)?.wait()?;
        if let Some(place) = place {
            *place = result.json;
        }
        Ok(())
    })
}

/// Like `ottla_admin_run`, without blocking.
///
/// `operation`: output. Free it with `ottla_operation_free`.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_admin_run_start(
    admin: Option<&OttlaAdmin>,
    name: Text,
    arguments: Text,
    operation: Option<&mut MaybeUninit<Option<Box<OttlaOperation>>>>,
) -> Option<Box<OttlaError>> {
    start(operation, || run(admin, name, arguments))
}

/// Describes what the client is doing and why it is waiting: an object with `state`, `waiting`,
/// `buffered_bytes` and `partitions`.
///
/// `json`: output. Free it with `ottla_json_free`.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_admin_status(
    admin: Option<&OttlaAdmin>,
    json: Option<&mut MaybeUninit<Option<Box<OttlaJson>>>>,
) -> Option<Box<OttlaError>> {
    status(json, || Ok(usable(admin)?.client.status()?))
}

/// Returns the descriptor for an event loop, or -1 for NULL. The client owns it.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_admin_fd(admin: Option<&OttlaAdmin>) -> c_int {
    admin.map_or(-1, |it| it.signal.fd())
}

/// Makes the descriptor unreadable. Call this before the non-blocking calls. Accepts NULL.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_admin_clear_fd(admin: Option<&OttlaAdmin>) {
    if let Some(admin) = admin {
        admin.signal.clear();
    }
}

/// Fails the operations that are still running, and closes the connections. It does not wait.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_admin_close(admin: Option<&OttlaAdmin>) -> Option<Box<OttlaError>> {
    call(|| Ok(usable(admin)?.client.close().wait()?))
}

/// Frees an admin client. Accepts NULL.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_admin_free(admin: Option<Box<OttlaAdmin>>) {
    release(admin);
}
