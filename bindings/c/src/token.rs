//! The application's callback for OAuth tokens.

use std::ffi::c_void;

use ottla::client::Token;

use crate::broker::OttlaSetting;
use crate::error::{OttlaError, call};
use crate::pointers::{Text, array, given};

/// Receives the result of a token provider. It is valid until the provider returns.
pub struct OttlaTokenReply(Result<Token, String>);

/// Supplies an OAuth token: it calls `ottla_token_set` or `ottla_token_fail` before it returns. The
/// client calls it at the start and before each token expires, one call at a time, on a thread that
/// does nothing else. It may block, but it must not unwind.
pub type OttlaTokenProvider =
    Option<unsafe extern "C" fn(context: *mut c_void, reply: *mut OttlaTokenReply)>;

/// Frees the context of a token provider.
pub type OttlaTokenRelease = Option<unsafe extern "C" fn(context: *mut c_void)>;

/// A provider with its context, which is released when this is dropped.
pub(crate) struct Callback {
    pub(crate) provider: OttlaTokenProvider,
    pub(crate) context: *mut c_void,
    pub(crate) release: OttlaTokenRelease,
}

// SAFETY: the C caller guarantees that another thread may use the context.
unsafe impl Send for Callback {}

impl Callback {
    pub(crate) fn fetch(&self) -> Result<Token, String> {
        let why = "the provider called neither ottla_token_set nor ottla_token_fail";
        let mut reply = OttlaTokenReply(Err(why.into()));
        if let Some(provider) = self.provider {
            // SAFETY: the C caller guarantees that the context is valid until it is released.
            unsafe { provider(self.context, &raw mut reply) };
        }
        reply.0
    }
}

impl Drop for Callback {
    fn drop(&mut self) {
        if let Some(release) = self.release {
            // SAFETY: this is the last use of the context.
            unsafe { release(self.context) };
        }
    }
}

/// Sets the result of a token provider. If this fails, so does the provider.
///
/// `expires_at_ms`: milliseconds since the epoch, or 0 to use the `exp` claim of a JWT.
/// `extensions`: SASL extensions, or NULL.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn ottla_token_set(
    reply: Option<&mut OttlaTokenReply>,
    token: Text,
    expires_at_ms: i64,
    extensions: *const OttlaSetting,
    extensions_len: usize,
) -> Option<Box<OttlaError>> {
    call(|| {
        let reply = given(reply, "the reply")?;
        reply.0 = Err("the provider passed an invalid argument to ottla_token_set".into());
        let mut token = Token::new(token.read_secret("the token")?);
        if expires_at_ms != 0 {
            token = token.expires_at_ms(expires_at_ms);
        }
        // SAFETY: the C caller guarantees that its pointers are valid.
        for it in unsafe { array(extensions, extensions_len, "extensions") }? {
            let name = it.key.read("an extension's key")?;
            token = token.extension(name, it.value.read_secret("an extension's value")?);
        }
        reply.0 = Ok(token);
        Ok(())
    })
}

/// Reports that a token provider has failed. The message appears in the client's errors and log.
#[unsafe(no_mangle)]
pub extern "C" fn ottla_token_fail(reply: Option<&mut OttlaTokenReply>, message: Text) {
    if let Some(reply) = reply {
        let message = message.read("the message");
        reply.0 = Err(message.unwrap_or("the provider has failed").into());
    }
}
