//! The web console of an embedded broker. `tests/e2e/cli/test_console.py` covers its pages.

use std::io::{Read, Write};
use std::net::TcpStream;

use ottla::Broker;

/// Submits the login form, and returns the response.
fn log_in(address: &str, form: &str) -> std::io::Result<String> {
    let (mut stream, mut response) = (TcpStream::connect(address)?, String::new());
    let length = form.len();
    write!(
        stream,
        "POST /login HTTP/1.1\r\nHost: {address}\r\nOrigin: http://{address}\r\n\
         Connection: close\r\nContent-Length: {length}\r\n\r\n{form}"
    )?;
    stream.read_to_string(&mut response)?;
    Ok(response)
}

#[test]
fn console_accepts_its_token_until_the_broker_closes() {
    assert_eq!(Broker::new().unwrap().console_url(), None);
    let cluster = Broker::builder().nodes(3).console().start().unwrap();
    let url = cluster.console_url().unwrap();
    let (address, token) = url["http://".len()..].split_once("/#").unwrap();
    assert!(log_in(address, token).unwrap().contains("set-cookie"));
    cluster.close().unwrap();
    assert!(!log_in(address, token).is_ok_and(|it| it.contains("set-cookie")));
}

#[test]
fn console_of_a_secured_broker_requires_a_password() {
    let builder = Broker::builder().tls().user("alice", "secret");
    let broker = builder.console().start().unwrap();
    let address = broker.console_url().unwrap()["http://".len()..].trim_end_matches('/');
    let response = |password| log_in(address, &format!("user=alice&password={password}")).unwrap();
    assert!(response("secret").starts_with("HTTP/1.1 303"));
    assert!(response("wrong").starts_with("HTTP/1.1 403"));
}
