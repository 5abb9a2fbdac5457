//! Parses JAAS configuration, mechanism names and SCRAM users.

use ottla_sasl::*;

/// Replaces `@` with the class of the PLAIN module.
fn expand(text: &str) -> String {
    text.replace('@', LoginModule::Plain.class())
}

#[test]
fn entry_supports_comments_quotes_and_escapes() {
    let text = r#"/* a */ @ REQUIRED // b
        username = admin password="a\"b\\c\101\t//;" user_bob='x y' "user_a+b"=1 user_=z;"#;
    let entry = JaasEntry::parse(&expand(text)).unwrap();
    let expected = Credentials::password(Mechanism::Plain, "admin", "a\"b\\cA\t//;".into());
    assert_eq!(entry.credentials(Mechanism::Plain), expected);
    let users = [("a+b", "1"), ("bob", "x y")].map(|(user, it)| (user.to_owned(), it.into()));
    assert_eq!(entry.plain_users(), users.into());
    assert!(entry.credentials(Mechanism::OAuthBearer).is_err());
    assert!(!format!("{entry:?}").contains("x y"));
}

#[test]
fn file_reports_an_unsupported_module_only_for_its_section() {
    let text = "\u{feff}KafkaServer {\r\n @ required a=b;\r\n @ optional;\r\n};\r\n\
                Client { com.sun.security.auth.module.Krb5LoginModule required; };\r\n\
                sasl_ssl.KafkaServer { @ required user_a=\"${password}\"; }; Empty {};";
    let file = JaasFile::parse(&expand(text)).unwrap();
    assert_eq!(file.section("KafkaServer").unwrap().unwrap().len(), 2);
    assert_eq!(
        (file.section("Other"), file.section("Empty")),
        (Ok(None), Ok(None))
    );
    let error = file.section("Client").unwrap_err().to_string();
    assert!(error.starts_with("line 5, column 10: Kerberos"), "{error}");
    assert!(file.section("sasl_ssl.KafkaServer").is_err());
    for text in [
        "A {}",
        "A { @ required; ",
        "A {}; A {};",
        "A { @ required };",
    ] {
        assert!(JaasFile::parse(&expand(text)).is_err(), "{text}");
    }
}

#[test]
fn jaas_errors_give_the_position_and_no_secret() {
    for (text, line, column) in [
        ("@ required\npassword=\"hunter2\"", 2, 19),
        ("@ required\npassword=\"hunter2;", 2, 10),
        ("@ required\npassword=\"a\"hunter2\"\";", 2, 20),
        ("@ required\npassword=a/hunter2;", 2, 11),
        ("@ required\npassword=\u{201c}hunter2\u{201d};", 2, 10),
        ("@ required\npassword=a;hunter2 required;", 2, 12),
        ("@\nhunter2;", 2, 1),
        ("hunter2 required;", 1, 1),
        (" /*/ hunter2", 1, 2),
        ("", 1, 1),
    ] {
        let error = JaasEntry::parse(&expand(text)).unwrap_err();
        assert_eq!(
            (error.line, error.column),
            (line, column),
            "{text}: {error}"
        );
        assert!(!error.message.contains("hunter2"));
    }
}

#[test]
fn gssapi_error_explains_the_default() {
    let error = Mechanism::from_setting("sasl.mechanism", "GSSAPI")
        .unwrap_err()
        .0;
    assert!(error.contains("Kafka's default") && error.contains("set sasl.mechanism to PLAIN"));
    assert_eq!(Mechanism::from_setting("", " plain"), Ok(Mechanism::Plain));
    assert_eq!(Mechanism::from_name("plain"), None);
}

#[test]
fn scram_users_follow_the_syntax_of_kafka_storage() {
    // The salt and the salted password of RFC 7677's example.
    let users = ScramUser::parse_list(
        "SCRAM-SHA-256=[name=a,password=\"pencil\",salt=W22ZaJ0SNY7soEsUEjb6gQ==], \
         SCRAM-SHA-256=[name=b,salt=W22ZaJ0SNY7soEsUEjb6gQ==,\
         saltedpassword=xKSVEDI6tPlSysH6mUQZOeeOp01r6B3fcJbodRPcYV0=];\
         SCRAM-SHA-512=[name=a,password=x]y],iterations=4097]",
    );
    let [clear, salted, other] = users.unwrap().try_into().unwrap();
    assert_eq!(clear.credential([1; 16]), salted.credential([2; 16]));
    let salt = random_salt([3; 16]);
    let expected = ScramCredential::from_password(other.mechanism, &"x]y]".into(), &salt, 4097);
    assert_eq!(other.credential([3; 16]), expected);
    let keys = ScramUser::parse_list(&ScramUser::entry(other.mechanism, "a", &expected));
    assert_eq!(keys.unwrap()[0].credential([4; 16]), expected);
    for body in [
        "name=a]",
        "password=hunter2]",
        "name=a,password=hunter2",
        "name=a,password=b,hunter2=c]",
        "name=a,password=b,iterations=1]",
        "name=a,salt=AAAA,saltedpassword=hunter2]",
        "name=a,salt=AAAA,storedkey=AAAA,serverkey=AAAA]",
        "name=a,salt=AAAA,storedkey=xKSVEDI6tPlSysH6mUQZOeeOp01r6B3fcJbodRPcYV0=]",
        "name=a,password=b] SCRAM-SHA-256=[name=a,password=hunter2]",
    ] {
        let error = ScramUser::parse_list(&format!("SCRAM-SHA-256=[{body}")).unwrap_err();
        assert!(!error.0.contains("hunter2"), "{error}");
    }
}
