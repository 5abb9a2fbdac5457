//! The files and functions that the documentation mentions exist.

use ottla_tidy::{root, sources};

/// The code spans of a line.
fn names(line: &str) -> impl Iterator<Item = &str> {
    line.split('`').skip(1).step_by(2)
}

#[test]
fn functions_named_in_architecture_exist() {
    let pages = sources("", ".md");
    let walkthroughs = [
        "ARCHITECTURE.md",
        "core/broker/README.md",
        "core/client/README.md",
    ];
    let pages = pages.iter().filter(|it| walkthroughs.contains(&&*it.path));
    let lines = pages.flat_map(|page| page.text.lines());
    let (mut walked, mut violations) = (0, Vec::new());
    for row in lines.filter(|line| line.starts_with("| `")) {
        let [file, function, ..] = names(row).collect::<Vec<_>>()[..] else {
            continue;
        };
        if !file.ends_with(".rs") {
            continue;
        }
        walked += 1;
        let text = std::fs::read_to_string(root().join(file)).unwrap_or_default();
        let begins = [format!("fn {function}("), format!("fn {function}<")];
        if !begins.iter().any(|begin| text.contains(begin)) {
            violations.push(format!("{file}: {function}"));
        }
    }
    assert!(walked > 15, "the walkthrough tables were not found");
    assert!(
        violations.is_empty(),
        "a walkthrough names missing functions: {violations:?}"
    );
}

#[test]
fn paths_in_code_spans_exist() {
    let folders = [
        "bindings/",
        "core/",
        "crates/",
        "docs/",
        "server/",
        "sim/",
        "sql/",
        "tests/",
        "tools/",
    ];
    let (root, mut violations) = (root(), Vec::new());
    for page in sources("", ".md") {
        let here = root.join(&page.path);
        let here = here.parent().expect("a page has a parent directory");
        for (at, line) in page.text.lines().enumerate() {
            let missing = names(line).filter(|name| {
                folders.iter().any(|folder| name.starts_with(folder))
                    && !name.contains(['<', '*', '{', ' ', ':'])
                    && !root.join(name).exists()
                    && !here.join(name).exists()
            });
            violations.extend(missing.map(|name| format!("{}:{}: {name}", page.path, at + 1)));
        }
    }
    crate::report("a path in the documentation exists", violations);
}
