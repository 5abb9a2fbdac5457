//! What all clients have in common: options, the runtime and JSON results.

use std::ffi::{c_char, c_void};
use std::mem::{MaybeUninit, offset_of};

use ottla::client::{Builder, Error, ErrorKind, Runtime, Status};

use crate::broker::OttlaSetting;
use crate::error::{OttlaError, call, release, text};
use crate::handles::{OttlaJson, OttlaRuntime};
use crate::pointers::{Growing, Text, array, fill, filled, optional};
use crate::token::{Callback, OttlaTokenProvider, OttlaTokenRelease};

/// A flag of `OttlaClientOptions`: the client does not print warnings to standard error.
pub const OTTLA_CLIENT_QUIET: u32 = 1;

/// A flag of `OttlaClientOptions`: a consumer's polls also return the changes of its assignment. See
/// `ottla_batch_rebalance`.
pub const OTTLA_CLIENT_REBALANCES: u32 = 2;

/// The options of a new producer, consumer or admin client.
#[repr(C)]
#[derive(Clone, Copy)]
pub struct OttlaClientOptions {
    /// `sizeof(OttlaClientOptions)`.
    pub size: usize,
    /// Settings with Kafka's names, such as `group.id`. An unknown name is an error.
    pub settings: *const OttlaSetting,
    /// The number of settings.
    pub settings_len: usize,
    /// The threads to share. With NULL, the client starts its own.
    pub runtime: *const OttlaRuntime,
    /// A combination of `OTTLA_CLIENT_QUIET` and `OTTLA_CLIENT_REBALANCES`.
    pub flags: u32,
    /// Supplies the tokens for `sasl.mechanism` OAUTHBEARER, or NULL.
    pub token_provider: OttlaTokenProvider,
    /// The first argument of `token_provider`.
    pub token_context: *mut c_void,
    /// If not NULL, it is called once, on any thread, when the context is no longer needed: after the
    /// client has closed and a running `token_provider` has returned, or if the client cannot be
    /// created. Closing does not wait for this.
    pub token_release: OttlaTokenRelease,
}

// SAFETY: it is repr(C), starts with its size, and holds only integers and nullable pointers.
unsafe impl Growing for OttlaClientOptions {
    const NAME: &'static str = "OttlaClientOptions";
    const EARLIER_SIZES: &[usize] = &[offset_of!(OttlaClientOptions, token_provider)];
}

/// Applies the options to a new builder, and returns it with the flags.
///
/// # Safety
///
/// The pointer and those in the struct must be null or valid.
pub(crate) unsafe fn configure<C>(
    builder: fn(&str) -> Builder<C>,
    servers: Text,
    options: *const OttlaClientOptions,
) -> Result<(Builder<C>, u32), OttlaError> {
    // SAFETY: guaranteed by this function's caller.
    let options = unsafe { filled(options) }?;
    let callback = Callback {
        provider: options.token_provider,
        context: options.token_context,
        release: options.token_release,
    };
    let mut builder = builder(servers.read("the list of servers")?);
    if callback.provider.is_some() {
        builder = builder.token_provider(move || Ok(callback.fetch()?));
    }
    if options.flags & !(OTTLA_CLIENT_QUIET | OTTLA_CLIENT_REBALANCES) != 0 {
        let flags = options.flags;
        return Err(OttlaError::invalid(format!(
            "OttlaClientOptions.flags is {flags}: combine only the OTTLA_CLIENT_ constants"
        )));
    }
    // SAFETY: guaranteed by this function's caller.
    for setting in unsafe { array(options.settings, options.settings_len, "settings") }? {
        let key = setting.key.read("a setting's key")?;
        builder = builder.set(
            key,
            setting.value.read_secret(&format!("the value of {key}"))?,
        );
    }
    // SAFETY: guaranteed by this function's caller.
    if let Some(runtime) = unsafe { optional(options.runtime, "the runtime") }? {
        builder = builder.runtime(&runtime.0);
    }
    if options.flags & OTTLA_CLIENT_QUIET != 0 {
        builder = builder.log(|_, _| {});
    }
    Ok((builder, options.flags))
}

/// The body of a `_status` function.
pub(crate) fn status(
    place: Option<&mut MaybeUninit<Option<Box<OttlaJson>>>>,
    status: impl FnOnce() -> Result<Status, OttlaError>,
) -> Option<Box<OttlaError>> {
    call(|| {
        fill(place, "the output pointer for the status", || {
            let json = serde_json::to_string(&status()?);
            let json = json.map_err(|why| Error::new(ErrorKind::Broken, why.to_string()))?;
            Ok(OttlaJson(text(&json)))
        })
    })
}

/// Starts a runtime, for `OttlaClientOptions.runtime`.
///
/// `runtime`: output. Free it with `ottla_runtime_free`.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_runtime_new(
    runtime: Option<&mut MaybeUninit<Option<Box<OttlaRuntime>>>>,
) -> Option<Box<OttlaError>> {
    let start = || Ok(OttlaRuntime(Runtime::start()?));
    call(|| fill(runtime, "the output pointer for the runtime", start))
}

/// Frees a runtime. Its threads end when its last client is freed too. Accepts NULL.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_runtime_free(runtime: Option<Box<OttlaRuntime>>) {
    release(runtime);
}

/// Returns the text of a JSON document, or an empty string for NULL. The document owns the string.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_json_text(json: Option<&OttlaJson>) -> *const c_char {
    json.map_or(c"".as_ptr(), |json| json.0.as_ptr())
}

/// Frees a JSON document. Accepts NULL.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_json_free(json: Option<Box<OttlaJson>>) {
    drop(json);
}
