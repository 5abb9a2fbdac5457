//! Quotes the words of the commands that Ottla prints, so that they are safe to paste.

/// Whether a character could move the cursor or reorder text instead of being displayed.
pub fn is_control(c: char) -> bool {
    c.is_control() || matches!(c, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// Quotes a word for a POSIX shell, if necessary. The result has no control characters.
pub fn quote(word: &str) -> String {
    let is_plain = |c: char| c.is_alphanumeric() || "/-_.,:=@%+".contains(c);
    if !word.is_empty() && !word.starts_with('=') && word.chars().all(is_plain) {
        return word.to_owned();
    }
    if !word.contains(is_control) {
        return format!("'{}'", word.replace('\'', r"'\''"));
    }
    let mut quoted = "$'".to_owned();
    for c in word.chars() {
        if is_control(c) || matches!(c, '\'' | '\\') {
            let bytes = c.to_string().into_bytes();
            quoted.extend(bytes.iter().map(|byte| format!("\\{byte:03o}")));
        } else {
            quoted.push(c);
        }
    }
    quoted + "'"
}

/// Quotes the words and joins them with spaces.
pub fn join(words: impl IntoIterator<Item = impl AsRef<str>>) -> String {
    let quoted: Vec<String> = words.into_iter().map(|it| quote(it.as_ref())).collect();
    quoted.join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shell_reads_back_every_word() {
        let words = [
            "a.b",
            "",
            "a b",
            "it's",
            "$(id) `id` *",
            "ä\n'\\\u{1b}7\u{202e}",
            "~",
        ];
        let line = join(words);
        assert!(
            line.starts_with("a.b '' ") && !line.contains(is_control),
            "{line}"
        );
        let script = format!("printf '%s|' {line}");
        let output = std::process::Command::new("bash")
            .args(["-c", &script])
            .output();
        assert_eq!(output.unwrap().stdout, (words.join("|") + "|").as_bytes());
    }
}
