//! Links lead to files and headings that exist, from Markdown and from source code.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use ottla_tidy::{root, sources};
use pulldown_cmark::{Event, Options, Parser, Tag, TagEnd};

use crate::report;

/// The ends of the names of files whose comments and messages can mention a page.
const SOURCE_SUFFIXES: &str = ".rs .py .pyi .js .mjs .ts .c .h .cpp .hpp .cs .java .html .yaml \
    .yml .toml .properties .service .txt Dockerfile run";

#[derive(Default)]
struct Page {
    anchors: Vec<String>,
    /// The line and the target of each link or image, except those with a URL scheme.
    links: Vec<(usize, String)>,
}

impl Page {
    fn parse(text: &str) -> Page {
        let (mut page, mut heading) = (Page::default(), String::new());
        for (event, range) in Parser::new_ext(text, Options::ENABLE_TABLES).into_offset_iter() {
            match event {
                Event::Start(Tag::Heading { .. }) => heading.clear(),
                Event::Text(part) | Event::Code(part) => heading.push_str(&part),
                Event::End(TagEnd::Heading(_)) => page.add_anchor(&heading),
                Event::Start(Tag::Link { dest_url, .. } | Tag::Image { dest_url, .. })
                    if !dest_url.contains(':') =>
                {
                    let line = text[..range.start].matches('\n').count() + 1;
                    page.links.push((line, dest_url.into_string()));
                }
                _ => {}
            }
        }
        page
    }

    /// Names a heading as GitHub does, which numbers repeated ones.
    fn add_anchor(&mut self, heading: &str) {
        let mut name = heading.to_lowercase().replace(' ', "-");
        name.retain(|c| c.is_alphanumeric() || c == '-' || c == '_');
        let (mut anchor, mut repeats) = (name.clone(), 0);
        while self.anchors.contains(&anchor) {
            repeats += 1;
            anchor = format!("{name}-{repeats}");
        }
        self.anchors.push(anchor);
    }
}

/// All Markdown files, by their canonical paths.
fn pages() -> BTreeMap<PathBuf, Page> {
    let root = root();
    let found = sources("", ".md").into_iter();
    found
        .map(|it| (root.join(&it.path), Page::parse(&it.text)))
        .collect()
}

/// The file that a link in the file `from` leads to, if it exists.
fn target(from: &Path, link: &str) -> Option<PathBuf> {
    match link.split('#').next()? {
        "" => Some(from.to_owned()),
        file => fs::canonicalize(from.parent()?.join(file)).ok(),
    }
}

fn resolves(pages: &BTreeMap<PathBuf, Page>, from: &Path, link: &str) -> bool {
    let Some(file) = target(from, link) else {
        return false;
    };
    match (link.split_once('#'), pages.get(&file)) {
        (Some((_, anchor)), Some(page)) => page.anchors.iter().any(|it| it == anchor),
        (Some(_), None) => file.is_file(),
        (None, _) => true,
    }
}

/// The pages under `docs/` that a line mentions, with their anchors.
fn mentions(line: &str) -> impl Iterator<Item = &str> {
    let words = line.split(|c: char| !c.is_ascii_alphanumeric() && !"/._-#:".contains(c));
    words.filter_map(|word| {
        let path = word
            .trim_start_matches(['.', '/'])
            .trim_end_matches(['.', ':']);
        (path.starts_with("docs/") && path.contains(".md")).then_some(path)
    })
}

#[test]
fn links_lead_to_files_and_headings() {
    let (pages, mut violations) = (pages(), Vec::new());
    for (path, page) in &pages {
        for (line, link) in &page.links {
            if !resolves(&pages, path, link) {
                violations.push(format!("{}:{line}: {link}", path.display()));
            }
        }
    }
    report("a link leads to a file and a heading", violations);
}

#[test]
fn pages_that_source_code_mentions_exist() {
    let (pages, from, mut violations) = (pages(), root().join("README.md"), Vec::new());
    let files = SOURCE_SUFFIXES.split(' ').flat_map(|it| sources("", it));
    for source in files.filter(|it| !it.path.starts_with("tools/tidy")) {
        let lines = source.text.lines().enumerate();
        for (at, line) in lines.filter(|(_, line)| line.contains("docs/")) {
            let broken = mentions(line).filter(|link| !resolves(&pages, &from, link));
            violations.extend(broken.map(|link| format!("{}:{}: {link}", source.path, at + 1)));
        }
    }
    report("a page that the code mentions exists", violations);
}

#[test]
fn index_lists_every_page_of_the_manual() {
    let (pages, docs) = (pages(), root().join("docs"));
    let index = docs.join("README.md");
    let links = pages[&index].links.iter();
    let listed: Vec<PathBuf> = links.filter_map(|(_, to)| target(&index, to)).collect();
    let missing = pages
        .keys()
        .filter(|it| it.starts_with(&docs) && **it != index && !listed.contains(it));
    let violations = missing.map(|it| it.display().to_string()).collect();
    report("docs/README.md lists every page", violations);
}

#[test]
fn anchors_follow_githubs_rules_and_code_has_no_links() {
    let page = Page::parse(
        "# The `acks=all` write\n## Limits\n## Limits\n```sh\n# comment [a](b)\n```\n\
         `x[1](y)` [two\nlines](other.md#limits) [web](https://example.org)\n",
    );
    assert_eq!(page.anchors, ["the-acksall-write", "limits", "limits-1"]);
    assert_eq!(page.links, [(7, "other.md#limits".to_owned())]);
}

#[test]
fn missing_file_or_heading_does_not_resolve() {
    let (pages, from) = (pages(), root().join("README.md"));
    let line = "see docs/none.md, `docs/README.md#none` and ../docs/README.md#reference.";
    let found: Vec<bool> = mentions(line)
        .map(|link| resolves(&pages, &from, link))
        .collect();
    assert_eq!(found, [false, false, true]);
}
