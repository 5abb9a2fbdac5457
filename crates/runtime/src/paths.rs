//! Interprets paths that no shell has seen: those in files, variables and `--flag=value`.

use std::path::{Path, PathBuf};

use crate::settings::{Misuse, Settings};

/// The settings that hold directories, and whether each is a comma-separated list.
const DIRECTORY_SETTINGS: [(&str, bool); 5] = [
    ("data-dir", false),
    ("log.dirs", true),
    ("log.dir", true),
    ("metadata.log.dir", false),
    ("cordoned.log.dirs", true),
];

/// Replaces a leading `~` with the home directory.
///
/// Other shell syntax is rejected, because it would silently become a directory name. A path that
/// exists as written is returned unchanged: Kafka and older releases stored data there.
pub fn expand(path: &Path) -> Result<PathBuf, String> {
    let home = std::env::home_dir().filter(|home| !home.as_os_str().is_empty());
    expand_with(path, home.as_deref(), has_content)
}

fn has_content(path: &Path) -> bool {
    path.is_file() || path.read_dir().is_ok_and(|mut it| it.next().is_some())
}

fn expand_with(
    path: &Path,
    home: Option<&Path>,
    exists: impl Fn(&Path) -> bool,
) -> Result<PathBuf, String> {
    let text = path.to_string_lossy();
    if !text.starts_with(['~', '$', '"', '\'']) || exists(path) {
        return Ok(path.to_owned());
    }
    let Ok(rest) = path.strip_prefix("~") else {
        let problem = match text.chars().next() {
            Some('~') => "~USER is not expanded: write the full path",
            Some('$') => "variables are not expanded: write the full path or start it with ~/",
            _ => "quotes would become part of the path: remove them",
        };
        return Err(format!(
            "{problem} (or write ./{text} to use this name literally)"
        ));
    };
    let home =
        home.ok_or("cannot expand ~ without a home directory: set HOME or write the full path")?;
    Ok(home.components().chain(rest.components()).collect())
}

/// Applies [`expand`] to every setting that holds directories.
pub(crate) fn expand_settings(
    settings: &mut Settings,
    warnings: &mut Vec<String>,
) -> Result<(), Misuse> {
    for (key, is_list) in DIRECTORY_SETTINGS {
        let Some(setting) = settings.find(key).cloned() else {
            continue;
        };
        let written: Vec<&str> = match is_list {
            true => setting.value.split(',').map(str::trim).collect(),
            false => vec![&setting.value],
        };
        let mut expanded = Vec::new();
        for dir in written {
            let path = expand(Path::new(dir)).map_err(|why| setting.wrong(key, &why))?;
            if path.starts_with("~") {
                warnings.push(format!(
                    "{}: using ./{dir} under the working directory, because it already has data; \
                     stop the node and move it to use the home directory",
                    setting.said(key)
                ));
            }
            let text = path.into_os_string().into_string();
            let not_utf8 = |_| setting.wrong(key, "the home directory's name is not valid UTF-8");
            expanded.push(text.map_err(not_utf8)?);
        }
        settings.set(key, expanded.join(","), setting.source.clone());
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn expanded(path: &str, exists: bool) -> Result<String, String> {
        let path = expand_with(Path::new(path), Some(Path::new("/home/me")), |_| exists)?;
        Ok(path.display().to_string())
    }

    #[test]
    fn only_a_leading_tilde_is_expanded() {
        for (path, expected) in [
            ("~", "/home/me"),
            ("~/data", "/home/me/data"),
            ("~//data", "/home/me/data"),
            ("./~/data", "./~/data"),
            ("/a/~/$b", "/a/~/$b"),
            ("", ""),
        ] {
            assert_eq!(expanded(path, false).as_deref(), Ok(expected));
        }
        assert!(expand_with(Path::new("~/data"), None, |_| false).is_err());
    }

    #[test]
    fn other_shell_syntax_is_rejected() {
        for path in [
            "~kafka/data",
            "$HOME/data",
            "${DATA}",
            "\"/data\"",
            "'/data'",
        ] {
            assert!(expanded(path, false).is_err(), "{path}");
        }
    }

    #[test]
    fn existing_data_is_not_abandoned() {
        for path in ["~/data", "$HOME/data"] {
            assert_eq!(expanded(path, true).as_deref(), Ok(path));
        }
    }
}
