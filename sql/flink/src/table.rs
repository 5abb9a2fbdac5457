//! The Flink table over the topic of a stream or table: its definition, and the expressions that
//! read and write the relation's columns.

use ottla_sql_dialect::{
    Column, Error, Format, Kind, Relation, Result, Role, SqlType, Start, WindowKey,
};

use crate::field::{self, Field};
use crate::syntax::{self, name, string, untranslatable};

/// The column with the event time. The `$` avoids the names of the relation's columns.
const TIME: &str = "`$rowtime`";

/// The addresses in a table's options.
#[derive(Debug)]
pub(crate) struct Cluster {
    pub(crate) bootstrap_servers: String,
    pub(crate) registry_url: Option<String>,
}

/// The way in which a query reads its sources.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Reading {
    pub(crate) start: Start,
    /// Stops at the current end.
    pub(crate) is_bounded: bool,
    /// The delay of the watermark, if the query needs one.
    pub(crate) grace_ms: Option<i64>,
}

pub(crate) struct Table<'a> {
    pub(crate) relation: &'a Relation,
    /// One for each column of the relation. An error matters only if a query needs the column.
    pub(crate) fields: Vec<Result<Field>>,
    /// The columns whose spelling in the records is unknown.
    pub(crate) unobserved: Vec<&'a str>,
}

impl<'a> Table<'a> {
    /// `observed` has the columns that the topic's records have.
    pub(crate) fn new(relation: &'a Relation, observed: Option<&Relation>) -> Table<'a> {
        let mut unobserved = Vec::new();
        let fields = relation.columns.iter().map(|column| {
            let (format, is_wrapped) = layout(relation, &column.role);
            let is_named = is_wrapped && matches!(format, Format::Json | Format::Avro);
            let observed = observed
                .filter(|_| is_named)
                .map(|it| named_fields(it, &column.role));
            let observed = observed
                .as_deref()
                .and_then(|it| field::find(it, &column.name));
            unobserved.extend((is_named && observed.is_none()).then_some(column.name.as_str()));
            Field::new(column, format, is_wrapped, observed)
        });
        Table {
            relation,
            fields: fields.collect(),
            unobserved,
        }
    }

    fn part(&self, role: Role) -> impl Iterator<Item = &Result<Field>> {
        let columns = self.relation.columns.iter().zip(&self.fields);
        columns.filter(move |it| it.0.role == role).map(|it| it.1)
    }

    /// The key's fields, if Flink can read them.
    pub(crate) fn key(&self) -> Result<Vec<Field>> {
        match self.relation.window {
            Some(_) => Err(windowed_source()),
            None => self.part(Role::Key).cloned().collect(),
        }
    }

    /// The expressions for the columns of `Relation::schema`. `prefix` is the alias and a dot.
    pub(crate) fn columns(&self, prefix: &str) -> Vec<Result<String>> {
        let relation = self.relation;
        let columns = (0..self.fields.len()).map(|index| self.column(prefix, index));
        let bounds = relation.window.iter().flat_map(|_| [(), ()]);
        let bounds = bounds.map(|()| Err(windowed_source()));
        let time = match self.time_column() {
            Some((index, column)) if column.sql_type == SqlType::BigInt => {
                self.column(prefix, index)
            }
            _ => Ok(syntax::to_millis(&self.time(prefix))),
        };
        let place = ["`$partition`", "`$offset`"].map(|it| Ok(format!("{prefix}{it}")));
        columns
            .chain(bounds)
            .chain([time])
            .chain(place)
            .chain([Ok("FALSE".to_owned())])
            .collect()
    }

    /// The event time, as a `TIMESTAMP(3)`.
    pub(crate) fn time(&self, prefix: &str) -> String {
        format!("{prefix}{TIME}")
    }

    fn time_column(&self) -> Option<(usize, &Column)> {
        let wanted = &self.relation.event_time.as_ref()?.column;
        self.relation
            .columns
            .iter()
            .enumerate()
            .find(|it| it.1.name == *wanted)
    }

    fn column(&self, prefix: &str, index: usize) -> Result<String> {
        match &self.relation.columns[index].role {
            Role::Header(header) => return Ok(format!("{prefix}`$headers`[{}]", string(header))),
            Role::Headers => {
                return Err(untranslatable("a HEADERS column; declare HEADER('name')"));
            }
            Role::Key => drop(self.key()?),
            Role::Value => {}
        }
        let field = self.fields[index].as_ref().map_err(Clone::clone)?;
        Ok(field.read(&format!("{prefix}{}", name(&field.name))))
    }

    /// Converts the value of the column that the property `TIMESTAMP` names.
    fn declared_time(&self, value: impl FnOnce(usize) -> Result<String>) -> Result<Option<String>> {
        let Some((index, column)) = self.time_column() else {
            return Ok(None);
        };
        let value = value(index)?;
        let pattern = self
            .relation
            .event_time
            .as_ref()
            .and_then(|it| it.pattern.as_deref());
        Ok(Some(match (&column.sql_type, pattern) {
            (SqlType::BigInt, _) => syntax::from_millis(&value),
            (SqlType::String, Some(pattern)) => {
                format!("TO_TIMESTAMP({value}, {})", syntax::date_pattern(pattern)?)
            }
            (SqlType::String, None) => {
                format!("CAST({} AS TIMESTAMP(3))", syntax::from_iso(&value))
            }
            _ => format!("CAST({value} AS TIMESTAMP(3))"),
        }))
    }

    /// The definition for a query that reads the relation.
    pub(crate) fn source(&self, cluster: &Cluster, reading: Reading) -> Result<String> {
        let is_table = self.relation.kind == Kind::Table;
        let key = if is_table {
            self.key()?
        } else {
            self.key().unwrap_or_default()
        };
        // Flink finds the fields of JSON and Avro by name, so the table may omit some.
        let values: Vec<Field> = match self.relation.value_format {
            Format::Json | Format::Avro if self.part(Role::Value).any(Result::is_ok) => {
                self.part(Role::Value).flatten().cloned().collect()
            }
            _ => self.part(Role::Value).cloned().collect::<Result<_>>()?,
        };
        let mut lines: Vec<String> = key.iter().chain(&values).map(Field::definition).collect();
        lines.push(match self.declared_time(|index| self.column("", index))? {
            Some(time) => format!("{TIME} AS {time}"),
            None => format!("{TIME} TIMESTAMP(3) METADATA FROM 'timestamp' VIRTUAL"),
        });
        lines.push("`$partition` INT METADATA FROM 'partition' VIRTUAL".to_owned());
        lines.push("`$offset` BIGINT METADATA FROM 'offset' VIRTUAL".to_owned());
        if self
            .relation
            .columns
            .iter()
            .any(|it| matches!(it.role, Role::Header(_)))
        {
            lines.push("`$headers` MAP<STRING, BYTES> METADATA FROM 'headers' VIRTUAL".to_owned());
        }
        if let Some(grace_ms) = reading.grace_ms {
            lines.push(format!(
                "WATERMARK FOR {TIME} AS {TIME} - {}",
                syntax::interval(grace_ms)?
            ));
        }
        let mut options = vec![option("properties.isolation.level", "read_committed")];
        if !is_table {
            let start = if reading.start == Start::Latest {
                "latest-offset"
            } else {
                "earliest-offset"
            };
            options.push(option("scan.startup.mode", start));
        }
        options.extend(
            reading
                .is_bounded
                .then(|| option("scan.bounded.mode", "latest-offset")),
        );
        self.definition(cluster, lines, &key, options)
    }

    /// The definition for a query that writes the relation, and the select list that fills it.
    /// `values` has the expressions for the relation's columns, and `bounds` those for the window.
    pub(crate) fn sink(
        &self,
        cluster: &Cluster,
        query: &str,
        values: &[String],
        bounds: Option<&[String; 2]>,
        time: Option<String>,
    ) -> Result<(String, Vec<String>)> {
        check_generated_schemas(self.relation)?;
        let (mut key, mut rest) = (Vec::new(), Vec::new());
        for ((column, field), value) in self.relation.columns.iter().zip(&self.fields).zip(values) {
            let field = field.clone()?;
            let part = if column.role == Role::Key {
                &mut key
            } else {
                &mut rest
            };
            part.push((field.write(value), field));
        }
        if let Some(window) = self.relation.window {
            let bounds = bounds.ok_or_else(windowed_source)?;
            key = vec![self.windowed_key(&key, window, bounds)?];
        }
        let mut lines: Vec<String> = key
            .iter()
            .chain(&rest)
            .map(|it| it.1.definition())
            .collect();
        let mut selected: Vec<String> = key.iter().chain(&rest).map(|it| it.0.clone()).collect();
        if let Some(time) = self
            .declared_time(|index| Ok(values[index].clone()))?
            .or(time)
        {
            lines.push(format!("{TIME} TIMESTAMP(3) METADATA FROM 'timestamp'"));
            selected.push(format!("CAST({time} AS TIMESTAMP(3))"));
        }
        let mut options = vec![
            option("sink.delivery-guarantee", "exactly-once"),
            option("sink.transactional-id-prefix", &format!("flink-{query}")),
            // Flink's default of an hour exceeds a broker's default limit.
            option("properties.transaction.timeout.ms", "600000"),
        ];
        match self.relation.value_format {
            Format::Json if layout(self.relation, &Role::Value).1 => {
                options.push(option("value.json.encode.decimal-as-plain-number", "true"));
            }
            Format::Delimited(_) => {
                options.push(option(
                    "value.csv.write-bigdecimal-in-scientific-notation",
                    "false",
                ));
            }
            _ => {}
        }
        let key: Vec<Field> = key.into_iter().map(|it| it.1).collect();
        Ok((self.definition(cluster, lines, &key, options)?, selected))
    }

    /// Builds the bytes of Kafka Streams' windowed key, for which Flink has no format.
    fn windowed_key(
        &self,
        key: &[(String, Field)],
        window: WindowKey,
        bounds: &[String; 2],
    ) -> Result<(String, Field)> {
        let digits = |it: &str| format!("LPAD(HEX(CAST({it} AS BIGINT)), 16, '0')");
        let format = self.relation.key_format;
        let inner = match (format, key) {
            (Format::Kafka | Format::Json, [(value, field)]) => match field.type_name.as_str() {
                "STRING" => Some(format!("HEX({value})")),
                "INT" => Some(format!("RIGHT({}, 8)", digits(value))),
                "BIGINT" => Some(digits(value)),
                _ => None,
            },
            (Format::Json, _) => {
                let members = key
                    .iter()
                    .map(|(value, field)| format!("{} VALUE {value}", string(&field.name)));
                Some(format!(
                    "HEX(JSON_OBJECT({}))",
                    members.collect::<Vec<_>>().join(", ")
                ))
            }
            _ => None,
        };
        let inner = inner.ok_or_else(|| {
            untranslatable(format!(
                "this windowed key in the format {format}; use KEY_FORMAT='JSON'"
            ))
        })?;
        let suffix = match window {
            WindowKey::Fixed { .. } => digits(&bounds[0]),
            WindowKey::Session => format!("{} || {}", digits(&bounds[1]), digits(&bounds[0])),
        };
        let column = Column {
            name: "$key".to_owned(),
            sql_type: SqlType::Bytes,
            role: Role::Key,
        };
        Ok((
            format!("UNHEX({inner} || {suffix})"),
            Field::new(&column, Format::Kafka, false, None)?,
        ))
    }

    fn definition(
        &self,
        cluster: &Cluster,
        mut lines: Vec<String>,
        key: &[Field],
        own: Vec<String>,
    ) -> Result<String> {
        let relation = self.relation;
        if self.part(Role::Value).next().is_none() {
            let (kind, name) = (relation.kind, &relation.name);
            return Err(untranslatable(format!(
                "the {kind} {name}, which has no value column"
            )));
        }
        let is_table = relation.kind == Kind::Table;
        let mut options = vec![
            option("connector", if is_table { "upsert-kafka" } else { "kafka" }),
            option("topic", &relation.topic),
            option("properties.bootstrap.servers", &cluster.bootstrap_servers),
        ];
        if !key.is_empty() {
            let is_raw = relation.window.is_some() || key[0].is_bare_json();
            options.extend(format_options(
                cluster,
                "key",
                if is_raw {
                    Format::Kafka
                } else {
                    relation.key_format
                },
            )?);
            if is_table {
                let names: Vec<_> = key.iter().map(|it| name(&it.name)).collect();
                lines.push(format!("PRIMARY KEY ({}) NOT ENFORCED", names.join(", ")));
            } else {
                let names: Vec<_> = key.iter().map(|it| it.name.as_str()).collect();
                options.push(option("key.fields", &names.join(";")));
            }
            options.push(option("value.fields-include", "EXCEPT_KEY"));
        }
        let is_raw = self.part(Role::Value).flatten().any(Field::is_bare_json);
        options.extend(format_options(
            cluster,
            "value",
            if is_raw {
                Format::Kafka
            } else {
                relation.value_format
            },
        )?);
        options.extend(own);
        let (lines, options) = (lines.join(",\n  "), options.join(",\n  "));
        Ok(format!(
            "CREATE TEMPORARY TABLE {} (\n  {lines}\n) WITH (\n  {options}\n);\n",
            name(&relation.name)
        ))
    }
}

fn check_generated_schemas(relation: &Relation) -> Result<()> {
    for (part, schema) in [
        ("key", &relation.key_schema),
        ("value", &relation.value_schema),
    ] {
        if !schema.stated.is_empty() {
            return Err(untranslatable(format!(
                "the {part}'s {}, because Flink writes with a schema of its own",
                schema.stated
            )));
        }
    }
    Ok(())
}

fn windowed_source() -> Error {
    untranslatable(
        "the keys or bounds of a windowed source, because Flink cannot read windowed keys",
    )
}

/// The format of a part of the records, and whether an object encloses its columns.
fn layout(relation: &Relation, role: &Role) -> (Format, bool) {
    let has_several = relation
        .columns
        .iter()
        .filter(|it| it.role == *role)
        .count()
        != 1;
    match role {
        Role::Key => (relation.key_format, has_several),
        Role::Value => (
            relation.value_format,
            has_several || relation.wraps_single_value,
        ),
        Role::Headers | Role::Header(_) => (Format::Kafka, false),
    }
}

/// The fields of the key or the value. Inference makes one struct of the fields of a key.
fn named_fields(observed: &Relation, role: &Role) -> Vec<(String, SqlType)> {
    let columns = observed.columns.iter().filter(|it| it.role == *role);
    let fields = columns.flat_map(|it| match &it.sql_type {
        SqlType::Struct(fields) if !layout(observed, role).1 => fields.clone(),
        other => vec![(it.name.clone(), other.clone())],
    });
    fields.collect()
}

fn option(key: &str, value: &str) -> String {
    format!("{} = {}", string(key), string(value))
}

fn format_options(cluster: &Cluster, part: &str, format: Format) -> Result<Vec<String>> {
    let option = |key: &str, value: &str| option(&format!("{part}.{key}"), value);
    Ok(match (format, &cluster.registry_url) {
        (Format::Kafka, _) => vec![option("format", "raw")],
        (Format::Json, _) => vec![option("format", "json")],
        (Format::Delimited(delimiter), _) => vec![
            option("format", "csv"),
            option("csv.field-delimiter", &delimiter.to_string()),
            option("csv.null-literal", ""),
        ],
        (Format::Avro, Some(url)) => vec![
            option("format", "avro-confluent"),
            option("avro-confluent.url", url),
        ],
        (Format::Avro, None) => {
            return Err(untranslatable("AVRO without the URL of a Schema Registry"));
        }
        _ => {
            return Err(untranslatable(format!(
                "the {part} format {format}, which Flink lacks"
            )));
        }
    })
}
