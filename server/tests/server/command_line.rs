//! Invalid usage exits with code 2 and a message, before anything is modified.

use std::path::Path;
use std::process::Command;

use tempfile::TempDir;

use crate::process::{ended, ottla, run};

#[test]
fn help_and_version_are_printed() {
    let dir = TempDir::new().unwrap();
    for (arguments, needle) in [
        (&["--help"][..], "ottla serve"),
        (&["--version"], concat!("ottla ", env!("CARGO_PKG_VERSION"))),
        (&["serve", "--help"], "--override <KEY=VALUE>"),
    ] {
        let (code, output, errors) = run(dir.path(), arguments);
        assert_eq!((code, errors.as_str()), (0, ""), "{arguments:?}");
        assert!(output.contains(needle), "{arguments:?}: {output}");
    }
}

#[test]
fn invalid_usage_prints_a_message_and_exits_with_2() {
    let dir = TempDir::new().unwrap();
    std::fs::write(dir.path().join("bad.toml"), "listen = 1 = 2\n").unwrap();
    std::fs::write(
        dir.path().join("server.properties"),
        "\nlog.retention.hour=1\n",
    )
    .unwrap();
    for (arguments, needle) in [
        (&[][..], "Usage"),
        (&["server"], "serve"),
        (&["serve", "--lisen", "x"], "--listen"),
        (
            &["serve", "--listen", "9092"],
            "listen=9092 (--listen): expected HOST:PORT",
        ),
        (
            &["serve", "--override", "num.partitions=many"],
            "num.partitions=many (--override): expected",
        ),
        (
            &["serve", "--override", "num.partition=1"],
            "did you mean num.partitions",
        ),
        (&["serve", "--config", "none.toml"], "none.toml"),
        (&["serve", "--config", "bad.toml"], "bad.toml line 1"),
        (
            &["serve", "--config", "server.properties"],
            "log.retention.hour (server.properties line 2)",
        ),
        (
            &["serve", "--override", "authorizer.class.name=x"],
            "StandardAuthorizer",
        ),
        (
            &["serve", "--in-memory", "--data-dir", "x"],
            "mutually exclusive",
        ),
    ] {
        let (code, output, errors) = run(dir.path(), arguments);
        assert_eq!((code, output.as_str()), (2, ""), "{arguments:?}: {errors}");
        assert!(errors.contains(needle), "{arguments:?}: {errors}");
    }
    assert_eq!(
        std::fs::read_dir(dir.path()).unwrap().count(),
        2,
        "nothing was made"
    );
}

#[test]
fn invalid_environment_variable_is_named() {
    let dir = TempDir::new().unwrap();
    let mut command = ottla(dir.path(), &["serve"]);
    let (code, _, errors) = ended(
        command
            .env("OTTLA_MIN_INSYNC_REPLICAS", "0")
            .output()
            .unwrap(),
    );
    assert_eq!(code, 2);
    assert!(
        errors.contains("min.insync.replicas=0 (environment variable OTTLA_MIN_INSYNC_REPLICAS)"),
        "{errors}"
    );
}

/// Installs an `ottla-sql` that prints its place and its arguments, and exits with 7.
fn install_sql(dir: &Path, place: &str) {
    // A child writes it: another test's fork could inherit a file that this process has open for
    // writing, and running the file would then fail.
    let script = format!("#!/bin/sh\nprintf '%s|' {place} \"$@\"\nexit 7");
    let write =
        r#"mkdir -p "$1" && printf '%s\n' "$2" > "$1/ottla-sql" && chmod +x "$1/ottla-sql""#;
    let mut shell = Command::new("sh");
    shell
        .current_dir(dir)
        .args(["-c", write, "sh", place, &script]);
    assert!(shell.status().unwrap().success());
}

#[test]
fn sql_runs_the_program_beside_the_binary_or_on_the_path() {
    let binary = Path::new(env!("CARGO_BIN_EXE_ottla"));
    // A hard link needs the binary's file system.
    let dir = TempDir::new_in(binary.parent().unwrap()).unwrap();
    let linked = dir.path().join("beside/ottla");
    std::fs::create_dir(dir.path().join("beside")).unwrap();
    std::fs::hard_link(binary, &linked).unwrap();
    let run = |arguments: &[&str]| {
        let mut command = Command::new(&linked);
        command.env("PATH", dir.path().join("path"));
        ended(command.args(arguments).output().unwrap())
    };
    let (code, output, errors) = run(&["sql", "--help"]);
    assert_eq!((code, output.as_str()), (1, ""));
    assert!(
        errors.contains("cargo install --locked --path sql"),
        "{errors}"
    );
    install_sql(dir.path(), "path");
    for (arguments, passed) in [
        (&["sql"][..], "path|"),
        (&["sql", "--help"], "path|--help|"),
        (&["sql", "--version"], "path|--version|"),
        (&["sql", "--", "-- a\nSELECT 1"], "path|--|-- a\nSELECT 1|"),
        (&["-b", "a:1", "sql", "", "-h"], "path|-b|a:1||-h|"),
    ] {
        assert_eq!(run(arguments), (7, passed.into(), "".into()));
    }
    install_sql(dir.path(), "beside");
    assert_eq!(run(&["sql", "serve"]).1, "beside|serve|");
}
