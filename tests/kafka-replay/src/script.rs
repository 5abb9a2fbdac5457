//! Parses a script into the broker's settings and a list of [`Step`]s.
//!
//! | Line | Meaning |
//! |---|---|
//! | `broker KEY=VALUE` | The broker must be started with this setting. |
//! | `coordinator` | Waits until the group coordinator has loaded. |
//! | `topic NAME COUNT` | Creates a topic with `COUNT` partitions. Its id is `$NAME_id`. |
//! | `with API {..}` | Sets default fields for later requests, in the versions that have them. |
//! | `let NAME = VALUE` | Sets the variable `$NAME`. |
//! | `ignore FIELD ..` | Omits these fields from later responses; `FIELD=VALUE`, only that value. |
//! | `unordered FIELD ..` | Sorts these arrays in later responses. |
//! | `== WORDS` | Starts a section. |
//! | `A: API vN {..}` | Sends a request on connection A and waits for the response. |
//! | `A> API vN {..}` | Sends a request without waiting. |
//! | `A<` | Waits for the response to A's oldest pending request. |
//! | `close A` | Closes the connection. |
//! | `  keep NAME = PATH` | After a response: stores one of its fields in a variable. |
//! | `  until PATH = VALUE` | After `A:`: polls for this value, and records the last response. |
//! | `  until PATH != VALUE` | After `A:`: polls for any other value. |
//! | `  without FIELD ..` | After `A:`: like `ignore`, for this response. |
//! | `repeat NAME A-B` .. `end` | Repeats the lines between, with each number as `$NAME`. |
//!
//! A connection's name is its client id, and `null` sends none. A line continues while a bracket is
//! open. `#` starts a comment line. A call in place of `{..}` gives the raw body.

use crate::value::Value;
use ottla_protocol::ApiKey;

/// A parsed script.
#[derive(Debug, Default)]
pub struct Script {
    /// The settings that the broker must be started with.
    pub settings: Vec<(String, String)>,
    /// The steps, in order.
    pub steps: Vec<Step>,
}

/// One step of a script.
#[derive(Clone, Debug)]
pub enum Step {
    /// Waits for the coordinator.
    Coordinator,
    /// Creates a topic.
    Topic(String, i64),
    /// Sets a variable.
    Let(String, Value),
    /// Omits fields from later responses.
    Ignore(Vec<String>),
    /// Sorts arrays in later responses.
    Unordered(Vec<String>),
    /// Starts a section.
    Heading(String),
    /// Sends a request.
    Send(Request),
    /// Waits for the response to the oldest pending request of a connection.
    Receive(String, Vec<Keep>),
    /// Closes a connection.
    Close(String),
}

/// A request.
#[derive(Clone, Debug)]
pub struct Request {
    /// The connection.
    pub connection: String,
    /// The API.
    pub api: ApiKey,
    /// The API version.
    pub version: i16,
    /// The fields, or a call that returns the raw body.
    pub body: Value,
    /// The default fields from `with`.
    pub defaults: Vec<(String, Value)>,
    /// The source text, on one line.
    pub text: String,
    /// Whether to wait for the response.
    pub waits: bool,
    /// The condition to poll for.
    pub until: Option<Condition>,
    /// The fields to omit from the response.
    pub without: Vec<String>,
    /// The response fields to store in variables.
    pub keeps: Vec<Keep>,
}

/// A condition on a response. It is false while the response lacks the field.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Condition {
    /// The path of the field.
    pub path: String,
    /// Whether the field must equal `value` or differ from it.
    pub equal: bool,
    /// The value to compare with.
    pub value: Value,
}

/// A variable name, and the path of its value in a response.
pub type Keep = (String, String);

/// Numbered lines.
type Lines = Vec<(usize, String)>;

impl Script {
    /// Parses a script. An error names the line.
    pub fn parse(text: &str) -> Result<Script, String> {
        let mut parser = ScriptParser::default();
        for (number, line) in repeated(joined(text)?)? {
            parser
                .line(&line)
                .map_err(|why| format!("line {number}: {why}"))?;
        }
        Ok(parser.script)
    }
}

/// Drops comments and blank lines, and joins lines that continue inside brackets.
fn joined(text: &str) -> Result<Lines, String> {
    let mut lines: Lines = Vec::new();
    let mut depth = 0;
    for (at, line) in text.lines().enumerate() {
        if line.trim().is_empty() || line.starts_with('#') {
            continue;
        }
        match lines.last_mut() {
            Some((_, last)) if depth > 0 => {
                last.push(' ');
                last.push_str(line.trim());
            }
            _ => lines.push((at + 1, line.trim_end().to_owned())),
        }
        depth += depth_of(line);
    }
    match (depth, lines.last()) {
        (1.., Some((at, _))) => Err(format!("line {at}: a bracket is not closed")),
        _ => Ok(lines),
    }
}

/// How many more brackets a line opens than it closes, outside quotes.
fn depth_of(line: &str) -> i32 {
    let (mut depth, mut inside) = (0, false);
    let mut letters = line.chars();
    while let Some(letter) = letters.next() {
        match letter {
            '"' => inside = !inside,
            '\\' => drop(letters.next()),
            '[' | '{' | '(' if !inside => depth += 1,
            ']' | '}' | ')' if !inside => depth -= 1,
            _ => {}
        }
    }
    depth
}

/// Expands every `repeat`.
fn repeated(lines: Lines) -> Result<Lines, String> {
    let mut out = Lines::new();
    let mut lines = lines.into_iter();
    while let Some((number, line)) = lines.next() {
        let Some(rest) = line.strip_prefix("repeat ") else {
            out.push((number, line));
            continue;
        };
        let range = rest.split_once(' ').and_then(|(name, range)| {
            let (first, last) = range.split_once('-')?;
            Some((name, first.parse::<i32>().ok()?, last.parse::<i32>().ok()?))
        });
        let (name, first, last) =
            range.ok_or(format!("line {number}: expected repeat NAME A-B"))?;
        let body: Lines = lines.by_ref().take_while(|(_, l)| l != "end").collect();
        for value in first..=last {
            out.extend(body.iter().map(|(number, line)| {
                (
                    *number,
                    line.replace(&format!("${name}"), &value.to_string()),
                )
            }));
        }
    }
    Ok(out)
}

#[derive(Default)]
struct ScriptParser {
    script: Script,
    /// The default fields of each API.
    with: Vec<(ApiKey, Vec<(String, Value)>)>,
}

impl ScriptParser {
    fn line(&mut self, line: &str) -> Result<(), String> {
        if let Some(heading) = line.strip_prefix("== ") {
            self.script.steps.push(Step::Heading(heading.to_owned()));
            return Ok(());
        }
        let (word, rest) = line.trim().split_once(' ').unwrap_or((line.trim(), ""));
        let step = match word {
            "broker" => {
                let (key, value) = rest.split_once('=').ok_or("expected broker KEY=VALUE")?;
                self.script.settings.push((key.into(), value.into()));
                return Ok(());
            }
            "with" => return self.with(rest),
            "keep" | "until" | "without" => return self.modifier(word, rest),
            "let" => {
                let (name, value) = rest.split_once(" = ").ok_or("expected let NAME = VALUE")?;
                Step::Let(name.to_owned(), Value::parse(value)?)
            }
            "ignore" => Step::Ignore(words(rest)),
            "unordered" => Step::Unordered(words(rest)),
            "coordinator" => Step::Coordinator,
            "topic" => {
                let (name, count) = rest.split_once(' ').ok_or("expected topic NAME COUNT")?;
                Step::Topic(
                    name.to_owned(),
                    count.parse().map_err(|_| "COUNT must be an integer")?,
                )
            }
            "close" => Step::Close(rest.to_owned()),
            _ => match (
                word.strip_suffix('<'),
                word.strip_suffix(':'),
                word.strip_suffix('>'),
            ) {
                (Some(connection), ..) => Step::Receive(connection.to_owned(), Vec::new()),
                (_, Some(connection), _) => Step::Send(self.request(connection, rest, true, line)?),
                (.., Some(connection)) => Step::Send(self.request(connection, rest, false, line)?),
                _ => return Err(format!("unknown command {word:?}")),
            },
        };
        self.script.steps.push(step);
        Ok(())
    }

    fn with(&mut self, rest: &str) -> Result<(), String> {
        let (name, value) = rest.split_once(' ').ok_or("expected with API {..}")?;
        let Value::Fields(fields) = Value::parse(value)? else {
            return Err("expected with API {..}".into());
        };
        let api = api(name)?;
        self.with.retain(|(known, _)| *known != api);
        self.with.push((api, fields));
        Ok(())
    }

    fn request(
        &self,
        connection: &str,
        rest: &str,
        waits: bool,
        line: &str,
    ) -> Result<Request, String> {
        let mut words = rest.splitn(3, ' ');
        let api = api(words.next().unwrap_or_default())?;
        let version = words.next().and_then(|word| word.strip_prefix('v'));
        let version = version
            .and_then(|number| number.parse().ok())
            .ok_or("expected API vN {..}")?;
        let body = Value::parse(words.next().unwrap_or("{}"))?;
        let defaults = self.with.iter().find(|(known, _)| *known == api);
        Ok(Request {
            connection: connection.to_owned(),
            api,
            version,
            body,
            defaults: defaults.map_or(Vec::new(), |(_, fields)| fields.clone()),
            text: line.to_owned(),
            waits,
            until: None,
            without: Vec::new(),
            keeps: Vec::new(),
        })
    }

    /// Parses a `keep`, `until` or `without` line.
    fn modifier(&mut self, word: &str, rest: &str) -> Result<(), String> {
        let sides = |sign| rest.split_once(sign).ok_or("an equals sign is missing");
        let keep = || sides(" = ").map(|(name, path)| (name.to_owned(), path.to_owned()));
        match (self.script.steps.last_mut(), word) {
            (Some(Step::Send(request)), "until") if request.waits => {
                let equal = sides(" = ").is_ok();
                let (path, value) = sides(if equal { " = " } else { " != " })?;
                request.until = Some(Condition {
                    path: path.to_owned(),
                    equal,
                    value: Value::parse(value)?,
                });
            }
            (Some(Step::Send(request)), "without") if request.waits => {
                request.without.extend(words(rest));
            }
            (Some(Step::Send(request)), "keep") if request.waits => {
                request.keeps.push(keep()?);
            }
            (Some(Step::Receive(_, keeps)), "keep") => {
                keeps.push(keep()?);
            }
            _ => {
                return Err(format!(
                    "`{word}` must follow a step that waits for a response"
                ));
            }
        }
        Ok(())
    }
}

fn words(text: &str) -> Vec<String> {
    text.split_whitespace().map(str::to_owned).collect()
}

fn api(name: &str) -> Result<ApiKey, String> {
    let found = ApiKey::ALL.iter().find(|api| api.name() == name);
    found.copied().ok_or(format!("unknown API {name}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn requests(text: &str) -> Vec<Request> {
        let steps = Script::parse(text).unwrap().steps.into_iter();
        let request = |step| match step {
            Step::Send(request) => Some(request),
            _ => None,
        };
        steps.filter_map(request).collect()
    }

    #[test]
    fn line_continues_while_a_bracket_is_open() {
        let text = "# why\nbroker a.b=c=d\nA: Heartbeat v4 {GroupId: \"}\",\n    MemberId: \"m\"}\n  until ErrorCode = 27\n  keep e = ErrorCode\n";
        let script = Script::parse(text).unwrap();
        assert_eq!(script.settings, [("a.b".to_owned(), "c=d".to_owned())]);
        let [request] = requests(text).try_into().unwrap();
        assert_eq!(
            request.text,
            r#"A: Heartbeat v4 {GroupId: "}", MemberId: "m"}"#
        );
        assert_eq!(
            (request.api, request.version, request.waits),
            (ApiKey::Heartbeat, 4, true)
        );
        let until = request.until.unwrap();
        assert_eq!(
            (until.path.as_str(), until.equal, until.value),
            ("ErrorCode", true, Value::Number(27))
        );
        assert_eq!(request.keeps, [("e".to_owned(), "ErrorCode".to_owned())]);
    }

    #[test]
    fn repeat_is_expanded() {
        let text = "repeat v 0-2\nA> Heartbeat v$v {GroupId: \"g-$v\"}\nA<\nend\n";
        let texts: Vec<String> = requests(text).into_iter().map(|r| r.text).collect();
        let line = |v| format!("A> Heartbeat v{v} {{GroupId: \"g-{v}\"}}");
        assert_eq!(texts, [line(0), line(1), line(2)]);
    }

    #[test]
    fn last_with_sets_the_defaults() {
        let text = "with Heartbeat {GroupId: \"a\"}\nwith LeaveGroup {GroupId: \"c\"}\nwith Heartbeat {GroupId: \"b\"}\nA: Heartbeat v0 {}\n";
        let [request] = requests(text).try_into().unwrap();
        assert_eq!(
            request.defaults,
            [("GroupId".to_owned(), Value::Text("b".into()))]
        );
    }

    #[test]
    fn parse_error_names_the_line() {
        for wrong in [
            "A: Nothing v1 {}",
            "A: Heartbeat {}",
            "A: Heartbeat v1 {",
            "A heartbeat",
            "  keep a = B",
            "A> Heartbeat v1 {}\n  until A = 1",
            "repeat v 1",
            "broker x",
            "topic t many",
        ] {
            let why = Script::parse(&format!("\n{wrong}\n")).unwrap_err();
            assert!(
                why.starts_with("line 2:") || why.starts_with("line 3:"),
                "{wrong}: {why}"
            );
        }
    }
}
