//! Credentials from providers and from files. Every endpoint is the mock's own.

use std::process::Command;
use std::{env, fs, thread};

use ottla_machine::{ObjectStore, StoreOp};

use crate::cloud::assert_fails;
use crate::get;
use crate::server::{Reply, Request};
use crate::services::{Mock, Service};

const STS: &str = "<AssumeRoleWithWebIdentityResponse><AssumeRoleWithWebIdentityResult><Credentials>\
    <SessionToken>t</SessionToken><SecretAccessKey>s</SecretAccessKey><AccessKeyId>issued</AccessKeyId>\
    <Expiration>2200-01-01T00:00:00Z</Expiration></Credentials></AssumeRoleWithWebIdentityResult>\
    </AssumeRoleWithWebIdentityResponse>";
const AWS_JSON: &str = r#"{"AccessKeyId":"issued","SecretAccessKey":"s","Token":"t",
    "Expiration":"2200-01-01T00:00:00Z"}"#;
const AZURE_JSON: &str = r#"{"access_token":"issued","expires_in":3600,"expires_on":"7258118400"}"#;

/// The credential services of AWS and Azure.
fn issue(request: &Request) -> Reply {
    let is_authorized = request.header("authorization") == "hunter2";
    let has_session = request.header("x-aws-ec2-metadata-token") == "session";
    let has_identity = request.parameter("WebIdentityToken") == "hunter2";
    let body = match request.path.as_str() {
        "/sts" if request.header("accept").contains("json") => "{}",
        "/sts" if has_identity => STS,
        "/pod" if is_authorized => AWS_JSON,
        "/latest/api/token" => "session",
        "/latest/meta-data/iam/security-credentials/" if has_session => "role",
        "/latest/meta-data/iam/security-credentials/role" if has_session => AWS_JSON,
        "/tenant/oauth2/v2.0/token" if request.body.contains("hunter2") => AZURE_JSON,
        "/msi" if request.header("metadata") == "true" => AZURE_JSON,
        _ => return Reply::error(403, "AccessDenied"),
    };
    Reply::new(200, body)
}

/// The `Authorization` header of a read.
fn authorization(mock: &Mock, store: &dyn ObjectStore) -> String {
    assert_eq!(get(store, "c/m"), None);
    let bucket = mock.bucket();
    bucket
        .requests
        .last()
        .unwrap()
        .header("authorization")
        .to_owned()
}

/// The variables of a cloud can select a provider that is not the mock. If any is set, this runs
/// the current test in a process without them, and returns true.
fn ran_in_clean_environment() -> bool {
    let mut names: Vec<_> = env::vars_os().map(|it| it.0).collect();
    names.retain(|name| {
        let name = name.to_string_lossy();
        name.starts_with("AWS_") || name.starts_with("AZURE_")
    });
    if names.is_empty() {
        return false;
    }
    let mut command = Command::new(env::current_exe().unwrap());
    command.args(["--exact", thread::current().name().unwrap()]);
    for name in names {
        command.env_remove(name);
    }
    let output = command.output().unwrap();
    let report = String::from_utf8_lossy(&output.stdout);
    assert!(report.contains("ok. 1 passed"), "{report}");
    true
}

#[test]
fn providers_issue_credentials_after_a_temporary_failure() {
    if ran_in_clean_environment() {
        return;
    }
    let token = tempfile::NamedTempFile::new().unwrap();
    fs::write(&token, "hunter2").unwrap();
    let azure = "client_id=c,tenant_id=tenant";
    for (service, options) in [
        (Service::S3, "role_arn=r,web_identity_token_file=FILE"),
        (
            Service::S3,
            "container_credentials_full_uri=URL/pod,container_authorization_token_file=FILE",
        ),
        (Service::S3, ""),
        (
            Service::Azure,
            &format!("{azure},federated_token_file=FILE"),
        ),
        (Service::Azure, &format!("{azure},client_secret=hunter2")),
        (Service::Azure, ""),
    ] {
        let mock = Mock::start(service);
        let options = options.replace("URL", &mock.url);
        let options = options.replace("FILE", token.path().to_str().unwrap());
        let store = &*mock.open_with("bucket", &options).unwrap();

        mock.hook(|_, _| Some(Reply::error(404, "NoSuchEntity")));
        assert_fails(store.perform(StoreOp::Get("c/m".into())), "status 404");

        let mut outage = Some(Reply::error(503, "ServiceUnavailable"));
        mock.hook(move |request, _| {
            let is_for_store = request.path.starts_with("/bucket");
            (!is_for_store).then(|| outage.take().unwrap_or_else(|| issue(request)))
        });
        assert!(authorization(&mock, store).contains("issued"), "{options}");
    }
}

#[test]
fn rotated_key_applies_to_the_next_operation() {
    if ran_in_clean_environment() {
        return;
    }
    let file = tempfile::NamedTempFile::new().unwrap();
    let write = |text: &str| fs::write(&file, text).unwrap();
    let mock = Mock::start(Service::S3);
    write("[default]\naws_access_key_id = first\naws_secret_access_key = hunter2\n");
    let options = format!("credentials_file={}", file.path().display());
    let store = &*mock.open_with("bucket", &options).unwrap();
    assert!(authorization(&mock, store).contains("=first/"));
    write("# Rotated\nAWS_ACCESS_KEY_ID=second\nAWS_SECRET_ACCESS_KEY=hunter2,b\n");
    assert!(authorization(&mock, store).contains("=second/"));
    for (unusable, expected) in [
        ("", "has no credentials"),
        ("hunter2", "line 1 of"),
        ("aws_session_token=hunter2", "has lost a name"),
        ("\nendpoint=hunter2", "line 2 of"),
    ] {
        write(unusable);
        assert!(authorization(&mock, store).contains("=second/"));
        mock.once(|_, _| Reply::error(403, "InvalidAccessKeyId"));
        assert_fails(store.perform(StoreOp::Get("c/m".into())), expected);
    }
    drop(file);
    assert!(authorization(&mock, store).contains("=second/"));
    let why = mock.open_with("bucket", &options).err().unwrap();
    assert!(why.contains("cannot read the credentials_file"), "{why}");
}

#[test]
fn rotated_key_file_of_gcs_applies_to_the_next_operation() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let write = |url: &str| {
        let key = r#""private_key":"","private_key_id":"","client_email":"","disable_oauth":true"#;
        fs::write(&file, format!(r#"{{{key},"gcs_base_url":"{url}"}}"#)).unwrap();
    };
    // A key without OAuth signs nothing, so its URL shows which version the client has read.
    let mocks = [Mock::start(Service::Gcs), Mock::start(Service::Gcs)];
    mocks[1].bucket().insert("c/m", "1");
    write(&mocks[0].url);
    let options = format!("service_account={}", file.path().display());
    let store = &*ottla_store::open("gs://bucket", &options).unwrap();
    assert_eq!(get(store, "c/m"), None);
    write(&mocks[1].url);
    assert!(get(store, "c/m").is_some());
}
