//! The client with TLS and SASL. `tests/e2e/client/test_client_security.py` covers each mechanism and failure.

use ottla::Broker;
use ottla::client::admin::ListTopics;
use ottla::client::{Admin, Blocking, ErrorKind, Token};

use super::{Outcome, producer, stored};

/// An unsigned token for alice that expires in 2100.
const TOKEN: &str = "eyJhbGciOiJub25lIn0.eyJzdWIiOiJhbGljZSIsImV4cCI6NDEwMjQ0NDgwMH0.";

#[test]
fn client_logs_in_with_a_password_or_a_token_provider() -> Outcome {
    let builder = Broker::builder().tls().user("alice", "secret");
    let builder = builder.set("sasl.enabled.mechanisms", "PLAIN,OAUTHBEARER");
    let broker = builder
        .set("sasl.oauthbearer.allow.unsigned.tokens", "true")
        .start()?;
    broker.create_topic("t", 1, &[])?;
    let settings = broker.client_settings("alice")?.pairs().into_iter();
    let producer = settings.fold(producer(&broker), |it, (name, value)| it.set(name, value));
    producer.build()?.send("t", "v").wait()?.wait()?;
    assert_eq!(stored(&broker, "t"), ["v"]);

    let admin = || {
        Admin::builder(broker.bootstrap())
            .log(|_, _| {})
            .set("security.protocol", "SASL_SSL")
            .set("ssl.ca.pem", broker.ca_certificate().unwrap())
            .set("sasl.mechanism", "OAUTHBEARER")
    };
    let valid = admin().token_provider(|| Ok(Token::new(TOKEN))).build()?;
    assert_eq!(valid.run(ListTopics::default()).wait()?.len(), 1);
    let broken = admin().token_provider(|| panic!("expected")).build()?;
    let error = broken.run(ListTopics::default()).wait().unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Authentication);
    assert!(error.message().contains("the provider panicked"), "{error}");
    Ok(())
}

#[test]
fn token_expiry_in_the_wrong_unit_is_corrected() {
    let expiry = |ms| ottla::client::Token::new("t").expires_at_ms(ms).expiry_ms();
    let (soon, year_9999) = (1_800_000_000_000, 253_402_300_799_999);
    assert_eq!([expiry(soon), expiry(soon * 1000)], [Some(soon); 2]);
    assert_eq!(expiry(year_9999), Some(year_9999));
}
