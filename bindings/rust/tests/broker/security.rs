//! The embedded broker with TLS, users and ACLs.

use ottla::client::admin::*;
use ottla::client::{Admin, Blocking};
use ottla::{Broker, ErrorKind};

type Outcome = Result<(), ottla::Error>;

/// It has every character that JAAS or a configuration provider would interpret.
const PASSWORD: &str = "a\"b\\c ${env:HOME};,é";

fn admin(pairs: Vec<(&str, String)>) -> Result<Admin, ottla::Error> {
    let builder = Admin::builder(&pairs[0].1).log(|_, _| {});
    let pairs = pairs.into_iter();
    Ok(pairs
        .fold(builder, |it, (key, value)| it.set(key, value))
        .build()?)
}

fn create(admin: &Admin, topic: &str) -> Outcome {
    let topic = topic.to_owned();
    admin
        .run(CreateTopic {
            topic,
            ..CreateTopic::default()
        })
        .wait()?;
    Ok(())
}

#[test]
fn user_logs_in_with_each_mechanism_and_only_with_the_password() -> Outcome {
    let broker = Broker::builder().tls().user("al ice", PASSWORD).start()?;
    assert!(!broker.bootstrap().contains(',') && !broker.has_clients()?);
    for mechanism in ["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"] {
        let settings = broker.client_settings("al ice")?.mechanism(mechanism)?;
        create(&admin(settings.pairs())?, mechanism)?;
        create(&admin(settings.java_pairs())?, &format!("java-{mechanism}"))?;
        let mut wrong = settings.pairs();
        wrong.push(("sasl.password", "wrong".to_owned()));
        let error = create(&admin(wrong)?, "other").unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Authentication, "{error}");
    }
    assert_eq!(broker.topics()?.len(), 6);
    assert_eq!(
        broker.client_settings("bob").unwrap_err().kind(),
        ErrorKind::Invalid
    );
    Ok(())
}

#[test]
fn helpers_work_on_a_secured_broker_or_cluster_and_a_reset_restores_acls() -> Outcome {
    for nodes in [1, 3] {
        let builder = Broker::builder().nodes(nodes).tls().topic("orders", 1);
        let broker = builder
            .user("admin", "a")
            .user("bob", "b")
            .super_user("admin")
            .start()?;
        let as_user = |user| {
            admin(
                broker
                    .client_settings(user)?
                    .mechanism("SCRAM-SHA-256")?
                    .pairs(),
            )
        };
        broker.produce("orders", "a letter")?;
        broker.crash()?;
        broker.start()?;
        assert_eq!(broker.records("orders")?.len(), 1);
        let denied = create(&as_user("bob")?, "other").unwrap_err();
        assert_eq!(denied.code(), Some("TOPIC_AUTHORIZATION_FAILED"));

        let admin = as_user("admin")?;
        let acl = |name| Acl::allow("User:bob", AclOperation::Read, ResourceType::Topic, name);
        admin
            .run(CreateAcls {
                acls: vec![acl("setup")],
            })
            .wait()?;
        broker.begin_test(&[])?;
        let name = Some("setup".to_owned());
        admin
            .run(DeleteAcls(AclFilter {
                name,
                ..AclFilter::default()
            }))
            .wait()?;
        admin
            .run(CreateAcls {
                acls: vec![acl("test")],
            })
            .wait()?;
        broker.reset()?;
        assert_eq!(
            admin.run(ListAcls(AclFilter::default())).wait()?,
            [acl("setup")]
        );
    }
    Ok(())
}

#[test]
fn new_password_replaces_the_one_in_the_directory() -> Outcome {
    let dir = tempfile::TempDir::new().unwrap();
    for password in ["old", "new"] {
        let broker = Broker::builder()
            .directory(dir.path())
            .user("alice", password)
            .start()?;
        let settings = broker.client_settings(None)?.mechanism("SCRAM-SHA-512")?;
        create(&admin(settings.pairs())?, password)?;
        broker.close()?;
    }
    Ok(())
}

#[test]
fn helpers_work_with_kafkas_own_security_settings() -> Outcome {
    let builder = Broker::builder().listen("SASL_PLAINTEXT://127.0.0.1:0");
    let broker = builder
        .set("sasl.enabled.mechanisms", "SCRAM-SHA-256")
        .set(
            "authorizer.class.name",
            "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        )
        .start()?;
    broker.produce("orders", "a letter")?;
    let only_tls = Broker::builder().tls().start()?;
    create(&admin(only_tls.client_settings(None)?.pairs())?, "orders")
}

#[test]
fn reset_restores_quotas() -> Outcome {
    let broker = Broker::new()?;
    let admin = admin(broker.client_settings(None)?.pairs())?;
    let limit = |client: &str, rate| {
        let alter = AlterQuotas {
            entity: [("client-id".to_owned(), Some(client.to_owned()))].into(),
            quotas: [("producer_byte_rate".to_owned(), Some(rate))].into(),
            validate_only: false,
        };
        admin.run(alter).wait()
    };
    limit("setup", 1000.0)?;
    broker.begin_test(&[])?;
    let before = admin.run(ListQuotas {}).wait()?;
    assert_eq!(before.len(), 1);
    limit("setup", 2000.0)?;
    limit("test", 3000.0)?;
    broker.reset()?;
    assert_eq!(admin.run(ListQuotas {}).wait()?, before);
    Ok(())
}
