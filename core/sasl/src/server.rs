//! The server's side of one login.
//!
//! | state | the client's message | next |
//! |---|---|---|
//! | Initial | PLAIN, a valid token, or anything malformed | Ended |
//! | Initial | SCRAM's first message | ScramFinal |
//! | Initial | an invalid token | Rejecting |
//! | ScramFinal, Rejecting, Ended | any | Ended |

use crate::mechanism::Mechanism;
use crate::outcome::{AuthError, ServerStep};
use crate::scram_server::ScramServer;
use crate::store::CredentialStore;
use crate::{limits, oauthbearer, plain};

#[derive(Clone, Debug)]
enum State {
    Initial([u8; 16]),
    ScramFinal(Box<ScramServer>),
    Rejecting(AuthError),
    Ended,
}

/// One login attempt on a server. Re-authentication uses a new exchange.
#[derive(Clone, Debug)]
pub struct ServerExchange {
    mechanism: Mechanism,
    state: State,
}

impl ServerExchange {
    /// Starts an exchange. The SCRAM nonce comes from `random`, which must be fresh and
    /// unpredictable.
    pub fn new(mechanism: Mechanism, random: [u8; 16]) -> ServerExchange {
        let state = State::Initial(random);
        ServerExchange { mechanism, state }
    }

    /// The mechanism.
    pub fn mechanism(&self) -> Mechanism {
        self.mechanism
    }

    /// Handles the client's next message. `now_ms` is the wall clock.
    pub fn step(&mut self, message: &[u8], store: &dyn CredentialStore, now_ms: i64) -> ServerStep {
        let step = self.try_step(message, store, now_ms);
        step.unwrap_or_else(ServerStep::Failed)
    }

    fn try_step(
        &mut self,
        message: &[u8],
        store: &dyn CredentialStore,
        now_ms: i64,
    ) -> Result<ServerStep, AuthError> {
        match (
            std::mem::replace(&mut self.state, State::Ended),
            self.mechanism,
        ) {
            (State::Initial(_), Mechanism::Plain) => {
                let identity = plain::authenticate(self.decode(message)?, store)?;
                Ok(ServerStep::Authenticated(Vec::new(), identity))
            }
            (State::Initial(random), Mechanism::Scram(mechanism)) => {
                let message = self.decode(message)?;
                let (server, challenge) = ScramServer::start(mechanism, message, random, store)?;
                self.state = State::ScramFinal(Box::new(server));
                Ok(ServerStep::Challenge(challenge.into_bytes()))
            }
            (State::Initial(_), Mechanism::OAuthBearer) => {
                let step = oauthbearer::authenticate(self.decode(message)?, store, now_ms);
                if let ServerStep::Rejecting(_, error) = &step {
                    self.state = State::Rejecting(error.clone());
                }
                Ok(step)
            }
            (State::ScramFinal(server), _) => {
                let (response, identity) = server.finish(self.decode(message)?, now_ms)?;
                Ok(ServerStep::Authenticated(response.into_bytes(), identity))
            }
            (State::Rejecting(error), _) => Err(error),
            (State::Ended, _) => Err(AuthError::new("a message followed the end of the login")),
        }
    }

    fn decode<'a>(&self, message: &'a [u8]) -> Result<&'a str, AuthError> {
        let limit = match self.mechanism {
            Mechanism::Plain | Mechanism::Scram(_) => limits::MAX_PASSWORD_MESSAGE_BYTES,
            Mechanism::OAuthBearer => limits::MAX_OAUTHBEARER_MESSAGE_BYTES,
        };
        if limit < message.len() {
            return Err(AuthError::new(format!("the message exceeds {limit} bytes")));
        }
        str::from_utf8(message).map_err(|_| AuthError::new("the message is not UTF-8"))
    }
}
