//! The client's side of one login.
//!
//! | state | the server's message | next |
//! |---|---|---|
//! | Plain | any | Ended |
//! | OAuthBearer | empty | Ended |
//! | OAuthBearer | an error, which the client acknowledges | Rejected |
//! | ScramFirst | a valid challenge | ScramFinal |
//! | ScramFinal, Rejected, Ended | any | Ended |

use crate::credentials::Credentials;
use crate::outcome::{ClientError, excerpt};
use crate::scram::{SaltedPasswordCache, ScramClient, verify_server_final};
use crate::secret::SecretBytes;
use crate::{limits, oauthbearer, plain};

#[derive(Clone, Debug)]
enum State {
    Plain,
    OAuthBearer,
    /// The server has rejected the token with this status.
    Rejected(String),
    ScramFirst(ScramClient),
    /// Waiting for this server signature.
    ScramFinal(SecretBytes),
    Ended,
}

/// The client's reaction to a server's message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ClientStep {
    /// Send these bytes, and wait for the server's next message.
    Send(SecretBytes),
    /// The login has succeeded.
    Authenticated,
}

/// One login attempt of a client.
#[derive(Clone, Debug)]
pub struct ClientExchange {
    state: State,
}

impl ClientExchange {
    /// Starts an exchange and returns its first message, or `None` if there is no token yet. The
    /// SCRAM nonce comes from `random`, which must be fresh and unpredictable.
    pub fn start(
        credentials: &Credentials,
        random: [u8; 16],
    ) -> Option<(ClientExchange, SecretBytes)> {
        let (state, message) = match credentials {
            Credentials::Plain { user, password } => {
                (State::Plain, plain::client_message(user, password))
            }
            Credentials::Scram {
                mechanism,
                user,
                password,
                is_delegation_token,
            } => {
                let client =
                    ScramClient::new(*mechanism, user, password, *is_delegation_token, random);
                let message = client.first_message();
                (State::ScramFirst(client), message)
            }
            Credentials::OAuthBearer(token) => (
                State::OAuthBearer,
                oauthbearer::client_message(token.as_ref()?),
            ),
        };
        Some((ClientExchange { state }, message))
    }

    /// Handles the bytes of a SaslAuthenticate response that has no error code.
    pub fn step(
        &mut self,
        message: &[u8],
        cache: &mut SaltedPasswordCache,
    ) -> Result<ClientStep, ClientError> {
        let state = std::mem::replace(&mut self.state, State::Ended);
        let message = str::from_utf8(message).ok();
        let Some(message) = message.filter(|it| it.len() <= limits::MAX_PASSWORD_MESSAGE_BYTES)
        else {
            let why = "the server's SASL message is too long or not UTF-8";
            return Err(ClientError(why.to_owned()));
        };
        match state {
            State::Plain => Ok(ClientStep::Authenticated),
            State::OAuthBearer if message.is_empty() => Ok(ClientStep::Authenticated),
            State::OAuthBearer => {
                self.state = State::Rejected(excerpt(message));
                let acknowledgement = oauthbearer::SEPARATOR.as_bytes();
                Ok(ClientStep::Send(SecretBytes::new(acknowledgement)))
            }
            State::Rejected(status) => Err(ClientError(format!(
                "the server rejected the token: {status:?}"
            ))),
            State::ScramFirst(client) => {
                let (response, signature) = client.final_message(message, cache)?;
                self.state = State::ScramFinal(signature);
                Ok(ClientStep::Send(response))
            }
            State::ScramFinal(signature) => {
                verify_server_final(message, &signature).map(|()| ClientStep::Authenticated)
            }
            State::Ended => Err(ClientError("the login has already ended".to_owned())),
        }
    }
}
