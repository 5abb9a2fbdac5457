//! The files, functions and links that the documentation mentions exist.

use ottla_tidy::{root, sources};

/// The code spans of a line.
fn names(line: &str) -> impl Iterator<Item = &str> {
    line.split('`').skip(1).step_by(2)
}

#[test]
fn functions_named_in_architecture_exist() {
    let pages = sources("", ".md");
    let page = pages.iter().find(|page| page.path == "ARCHITECTURE.md");
    let page = page.expect("ARCHITECTURE.md exists");
    let (mut walked, mut violations) = (0, Vec::new());
    for row in page.text.lines().filter(|line| line.starts_with("| `")) {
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
        "ARCHITECTURE.md names missing functions: {violations:?}"
    );
}

#[test]
fn links_and_paths_exist() {
    let mut violations = Vec::new();
    for page in sources("", ".md") {
        let here = root().join(&page.path);
        let here = here.parent().expect("a page has a parent directory");
        for (at, line) in page.text.lines().enumerate() {
            let links = line.split("](").skip(1);
            let links = links.filter_map(|rest| rest.split([')', '#']).next());
            let links = links.filter(|to| !to.is_empty() && !to.contains("://"));
            let mut broken: Vec<&str> = links.filter(|to| !here.join(to).exists()).collect();
            let from_root = [
                "core/",
                "crates/",
                "server/",
                "bindings/",
                "sim/",
                "sql/",
                "tools/",
                "tests/",
            ];
            broken.extend(names(line).filter(|name| {
                let is_path = from_root.iter().any(|folder| name.starts_with(folder));
                is_path
                    && !name.contains(['<', '*', '{', ' ', ':'])
                    && !root().join(name).exists()
                    && !here.join(name).exists()
            }));
            violations.extend(
                broken
                    .iter()
                    .map(|to| format!("{}:{}: {to}", page.path, at + 1)),
            );
        }
    }
    assert!(
        violations.is_empty(),
        "broken links and paths:\n{}",
        violations.join("\n")
    );
}
