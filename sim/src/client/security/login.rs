//! A PLAIN login that is pipelined before a connection's first request, for the clients that know
//! nothing else about security.

use bytes::{Bytes, BytesMut};

use super::wire;
use crate::client::framing::next_frame;
use crate::script::accounts;
use crate::script::security::Mechanism;

/// Removes the responses to a login from a connection's input. The default expects none.
#[derive(Clone, Debug, Default)]
pub struct PipelinedLogin {
    responses: usize,
    input: BytesMut,
}

impl PipelinedLogin {
    /// Starts a login, and returns the bytes to send first. `None` if the listener has no SASL.
    pub fn start(listener: Option<Mechanism>, user: &str) -> Option<(PipelinedLogin, Bytes)> {
        listener.filter(|it| *it != Mechanism::Tls)?;
        let message = format!("\0{user}\0{}", accounts::password(0));
        let frames = [
            wire::handshake("PLAIN"),
            wire::authenticate(message.as_bytes()),
        ];
        let (responses, input) = (frames.len(), BytesMut::new());
        Some((PipelinedLogin { responses, input }, frames.concat().into()))
    }

    /// Returns the received bytes that follow the login's responses.
    pub fn strip(&mut self, bytes: Bytes) -> Bytes {
        if self.responses == 0 {
            return bytes;
        }
        self.input.extend_from_slice(&bytes);
        while let Ok(Some(_)) = next_frame(&mut self.input) {
            self.responses -= 1;
            if self.responses == 0 {
                return self.input.split().freeze();
            }
        }
        Bytes::new()
    }
}
