//! Admin calls for delegation tokens (KIP-48, KIP-373). Brokers accept them only from a client
//! that has logged in with something other than a token.

use std::ops::RangeInclusive;

use base64::Engine;
use ottla_client::admin::{Body, Operation, Request};
use ottla_client::{Error, TopicPartition};
use ottla_protocol::messages::create_delegation_token_request::CreatableRenewers;
use ottla_protocol::messages::*;
use ottla_protocol::{ApiKey, EncodeError, Writer};
use serde::Serialize;

/// Implements the client's trait for the protocol's requests.
struct Encoded<T>(T, RangeInclusive<i16>);

macro_rules! requests {
    ($($request:ident)*) => {$(
        impl Request for Encoded<$request<'static>> {
            fn key(&self) -> ApiKey {
                $request::KEY
            }

            fn versions(&self) -> RangeInclusive<i16> {
                self.1.clone()
            }

            fn encode(&self, w: &mut Writer, version: i16) -> Result<(), EncodeError> {
                self.0.encode(w, version)
            }
        }
    )*};
}

requests! {
    CreateDelegationTokenRequest DescribeDelegationTokenRequest
    RenewDelegationTokenRequest ExpireDelegationTokenRequest
}

fn check(code: i16) -> Result<(), Error> {
    match code {
        0 => Ok(()),
        _ => Err(Error::kafka("", code, None)),
    }
}

fn split(principal: &str) -> (String, String) {
    let (kind, name) = principal.split_once(':').unwrap_or(("User", principal));
    (kind.into(), name.into())
}

/// A delegation token. Its JSON form leaves out the secret.
#[derive(Clone, Default, Serialize)]
pub struct Token {
    /// The id, which is the user name for logins.
    pub id: String,
    /// The principal as which it logs in.
    pub owner: String,
    /// The other principals that may renew it.
    pub renewers: Vec<String>,
    /// When it expires unless it is renewed, in milliseconds since the epoch.
    pub expiry_ms: i64,
    /// When it expires at the latest.
    pub max_expiry_ms: i64,
    #[serde(skip)]
    hmac: Vec<u8>,
}

impl Token {
    /// The password for logins.
    pub fn password(&self) -> String {
        base64::engine::general_purpose::STANDARD.encode(&self.hmac)
    }
}

/// Creates a token.
#[derive(Clone, Debug)]
pub struct CreateToken {
    /// The owner, if it is not the caller. This needs Kafka 3.3.
    pub owner: Option<String>,
    /// The other principals that may renew it.
    pub renewers: Vec<String>,
    /// Its longest lifetime, or else the broker's.
    pub lifetime_ms: Option<i64>,
}

impl Operation for CreateToken {
    type Output = Token;
    const WRITES: bool = true;
    // A retry would create a second token.
    const ATTEMPTS_ONCE: bool = true;

    fn describe(&self) -> String {
        "create a delegation token".into()
    }

    fn request(&self, _: &[TopicPartition], _: i32) -> Box<dyn Request> {
        let (kind, name) = self.owner.as_deref().map(split).unzip();
        let renewers = self
            .renewers
            .iter()
            .map(|it| split(it))
            .map(|(kind, name)| CreatableRenewers {
                principal_type: kind.into(),
                principal_name: name.into(),
            });
        let mut request = CreateDelegationTokenRequest {
            renewers: renewers.collect(),
            max_lifetime_ms: self.lifetime_ms.unwrap_or(-1),
            ..Default::default()
        };
        if self.owner.is_none() {
            return Box::new(Encoded(request, 1..=2));
        }
        request.owner_principal_type = kind.map(Into::into);
        request.owner_principal_name = name.map(Into::into);
        Box::new(Encoded(request, 3..=3))
    }

    fn read(&self, body: &Body, output: &mut Token) -> Result<(), Error> {
        let it = body.decode(CreateDelegationTokenResponse::decode)?;
        *output = Token {
            id: it.token_id.to_string(),
            owner: format!("{}:{}", it.principal_type, it.principal_name),
            renewers: self.renewers.clone(),
            expiry_ms: it.expiry_timestamp_ms,
            max_expiry_ms: it.max_timestamp_ms,
            hmac: it.hmac.to_vec(),
        };
        check(it.error_code)
    }
}

/// Lists the tokens that the caller may see, sorted by id.
#[derive(Clone, Copy, Debug)]
pub struct ListTokens;

impl Operation for ListTokens {
    type Output = Vec<Token>;

    fn describe(&self) -> String {
        "list the delegation tokens".into()
    }

    fn request(&self, _: &[TopicPartition], _: i32) -> Box<dyn Request> {
        Box::new(Encoded(
            DescribeDelegationTokenRequest { owners: None },
            1..=3,
        ))
    }

    fn read(&self, body: &Body, output: &mut Vec<Token>) -> Result<(), Error> {
        let response = body.decode(DescribeDelegationTokenResponse::decode)?;
        for it in &response.tokens {
            let renewers = it.renewers.iter();
            output.push(Token {
                id: it.token_id.to_string(),
                owner: format!("{}:{}", it.principal_type, it.principal_name),
                renewers: renewers
                    .map(|it| format!("{}:{}", it.principal_type, it.principal_name))
                    .collect(),
                expiry_ms: it.expiry_timestamp,
                max_expiry_ms: it.max_timestamp,
                hmac: it.hmac.to_vec(),
            });
        }
        output.sort_by(|a, b| a.id.cmp(&b.id));
        check(response.error_code)
    }
}

/// Extends a token by the broker's `delegation.token.expiry.time.ms`. The output is its new expiry.
pub struct RenewToken(pub Token);

impl Operation for RenewToken {
    type Output = i64;
    const WRITES: bool = true;

    fn describe(&self) -> String {
        format!("renew token {}", self.0.id)
    }

    fn request(&self, _: &[TopicPartition], _: i32) -> Box<dyn Request> {
        let hmac = self.0.hmac.clone().into();
        Box::new(Encoded(
            RenewDelegationTokenRequest {
                hmac,
                renew_period_ms: -1,
            },
            1..=2,
        ))
    }

    fn read(&self, body: &Body, output: &mut i64) -> Result<(), Error> {
        let response = body.decode(RenewDelegationTokenResponse::decode)?;
        *output = response.expiry_timestamp_ms;
        check(response.error_code)
    }
}

/// Deletes a token.
pub struct ExpireToken(pub Token);

impl Operation for ExpireToken {
    type Output = ();
    const WRITES: bool = true;

    fn describe(&self) -> String {
        format!("expire token {}", self.0.id)
    }

    fn request(&self, _: &[TopicPartition], _: i32) -> Box<dyn Request> {
        let hmac = self.0.hmac.clone().into();
        Box::new(Encoded(
            ExpireDelegationTokenRequest {
                hmac,
                expiry_time_period_ms: -1,
            },
            1..=2,
        ))
    }

    fn read(&self, body: &Body, (): &mut ()) -> Result<(), Error> {
        check(
            body.decode(ExpireDelegationTokenResponse::decode)?
                .error_code,
        )
    }
}
