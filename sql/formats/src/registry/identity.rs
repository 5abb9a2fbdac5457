//! Finds the field of a writer's record that a column stands for, although it may be renamed.
//!
//! A column names a field of the declaration's schema. Protobuf identifies that field in another
//! version by its number, and Avro by its name and aliases. If the declaration's schema is unknown
//! or lacks the column, the writer's own name counts, and then the subject's other versions. Those
//! also tell two fields apart that have had the same name.
//!
//! Kafka Connect numbers the fields of each version by position. Then only a field's name
//! identifies it, which the property `PROTOBUF_FIELDS` states.

use std::collections::BTreeSet;

use ottla_sql_dialect::{ProtobufFields, SqlType};

use super::lineage::{Lineages, split_number};
use super::renumbering::{is_debeziums, is_renumbered, may_be_renumbered};
use super::shape::{Field, Presence, Record};
use crate::layout::find_column;

/// The versions of one record type.
#[derive(Clone)]
pub struct Versions<'a> {
    writer: &'a Record,
    declared: Option<&'a Record>,
    /// Newest first.
    others: Vec<&'a Record>,
    /// All versions, newest first. One that the subject lacks was deleted, and so counts as old.
    timeline: Vec<&'a Record>,
    rule: Option<ProtobufFields>,
    /// They take precedence for the Avro fields that share a name.
    lineages: Option<Lineages<'a>>,
}

type Columns = [(String, SqlType)];

/// The column for a field whose name another field's column has.
pub fn numbered_column(name: &str, number: u32) -> String {
    format!("{name}#{number}")
}

impl<'a> Versions<'a> {
    pub fn new(
        writer: &'a Record,
        declared: Option<&'a Record>,
        others: Vec<&'a Record>,
        rule: Option<ProtobufFields>,
    ) -> Self {
        let mut timeline = others.clone();
        let unlisted = [writer].into_iter().chain(declared);
        timeline.extend(unlisted.filter(|it| !others.contains(it)));
        Versions {
            writer,
            declared,
            others,
            rule: rule.or(is_debeziums(writer).then_some(ProtobufFields::Name)),
            timeline,
            lineages: None,
        }
    }

    /// Tells the Avro fields apart that have had the same name. Without the subject's versions, it
    /// is unknown which of them is older.
    pub fn trace_lineages(&mut self) {
        if !self.others.is_empty() {
            let versions = Vec::from_iter(self.timeline.iter().map(|it| &it.fields[..]));
            self.lineages = Lineages::with_reused_name(&versions);
        }
    }

    /// Whether the writer and the declaration have other fields. One may then have taken the name
    /// of another.
    pub fn has_other_names(&self) -> bool {
        self.declared
            .is_some_and(|it| !names(it).eq(names(self.writer)))
    }

    /// For each of the writer's fields, the number for [`numbered_column`].
    pub fn numbers(&self) -> Vec<Option<u32>> {
        let fields = self.writer.fields.iter();
        let Some(lineages) = &self.lineages else {
            return fields.map(|it| it.number).collect();
        };
        let written = lineages.of_version(self.position(self.writer));
        let number = |(field, lineage): (&Field, &usize)| lineages.number(*lineage, &field.name);
        fields.zip(written).map(number).collect()
    }

    fn position(&self, version: &Record) -> usize {
        let position = self.timeline.iter().position(|it| *it == version);
        position.expect("the timeline has every version")
    }

    /// Whether the writer and the declaration disagree about a Protobuf number. The versions
    /// between them tell a rename from a renumbering.
    pub fn has_conflict(&self) -> bool {
        let conflicts = |own: &Field| {
            let mut fields = self.writer.fields.iter();
            own.number.is_some()
                && fields.any(|it| (it.number == own.number) != (it.name == own.name))
        };
        let mut declared = self.declared.iter().flat_map(|it| &it.fields);
        !self.writer.is_generated() && declared.any(conflicts)
    }

    /// A column whose Protobuf field depends on a rule that the declaration does not state.
    pub fn ambiguous<'c>(&self, columns: &'c Columns) -> Option<&'c str> {
        let mut steps = self.timeline.windows(2);
        if self.rule.is_some() || !steps.any(|it| may_be_renumbered(it[1], it[0])) {
            return None;
        }
        let by_name = Versions {
            rule: Some(ProtobufFields::Name),
            ..self.clone()
        };
        let mut pairs = self
            .sources(columns)
            .into_iter()
            .zip(by_name.sources(columns));
        let position = pairs.position(|(by_number, by_name)| by_number != by_name)?;
        Some(&columns[position].0)
    }

    /// For each column, the position of the writer's field.
    pub fn sources(&self, columns: &Columns) -> Vec<Option<usize>> {
        let declared = self.declared.iter().flat_map(|record| {
            let fields = record.fields.iter();
            fields.filter_map(|it| self.follow(it, record, self.writer))
        });
        let declared: BTreeSet<usize> = declared.collect();
        let mut lost = BTreeSet::new();
        let direct = columns.iter().map(|(column, _)| {
            if let (_, Some(number)) = split_number(column) {
                let mut fields = self.writer.fields.iter();
                return fields.position(|it| it.number == Some(number));
            }
            let by_name = find_column(names(self.writer), columns, column);
            match self.declared.zip(self.own(columns, column)) {
                Some((record, own)) if self.is_numbered(own, record, self.writer) => {
                    self.follow(own, record, self.writer)
                }
                // The writer may spell the name in another case.
                Some((record, own)) => {
                    let by_name = by_name.filter(|it| !declared.contains(it));
                    self.follow(own, record, self.writer).or(by_name)
                }
                None if by_name.is_some_and(|it| self.has_lost_name(columns, column, it)) => {
                    lost.insert(column);
                    None
                }
                None => by_name.map(|it| self.first_holder(columns, column).unwrap_or(it)),
            }
        });
        let mut sources: Vec<_> = direct.collect();
        let taken: BTreeSet<usize> = sources.iter().flatten().copied().collect();
        for (source, (column, _)) in sources.iter_mut().zip(columns) {
            if source.is_none() && !lost.contains(column) {
                let is_declared = self.own(columns, column).is_some();
                let is_taken =
                    |it: &usize| taken.contains(it) || is_declared && declared.contains(it);
                *source = self
                    .renamed(columns, column)
                    .into_iter()
                    .find(|it| !is_taken(it));
            }
        }
        if let Some(lineages) = &self.lineages {
            let written = lineages.of_version(self.position(self.writer));
            for (source, lineage) in sources.iter_mut().zip(self.lineages_of(columns, lineages)) {
                // A version can have a field under both its old and its new name.
                if let Some(lineage) = lineage.filter(|it| lineages.shares_name(*it))
                    && source.is_none_or(|it| written[it] != lineage)
                {
                    *source = written.iter().position(|it| *it == lineage);
                }
            }
        }
        sources
    }

    /// A column that the declaration's schema lacks was added for the first holder of its name that
    /// had no column.
    fn lineages_of(&self, columns: &Columns, lineages: &Lineages<'_>) -> Vec<Option<usize>> {
        let declared = |column: &str| {
            let record = self.declared?;
            let position = find_column(names(record), columns, column)?;
            Some(lineages.of_version(self.position(record))[position])
        };
        let certain = |(column, _): &(String, SqlType)| match lineages.candidates(column) {
            [only] => Some(*only),
            _ => declared(column),
        };
        let mut found = Vec::from_iter(columns.iter().map(certain));
        for (index, (column, _)) in columns.iter().enumerate() {
            if found[index].is_none() {
                let mut candidates = lineages.candidates(column).iter().copied();
                found[index] = candidates.find(|it| !found.contains(&Some(*it)));
            }
        }
        found
    }

    /// The column's field in the declaration's schema.
    pub fn own(&self, columns: &Columns, column: &str) -> Option<&'a Field> {
        named(self.declared?, columns, column)
    }

    /// The column's field in the declaration's schema, and then in the versions, newest first.
    pub fn defining(&self, columns: &Columns, column: &str) -> Vec<&'a Field> {
        let records = self.declared.iter().chain(&self.others);
        Vec::from_iter(records.filter_map(|it| named(it, columns, column)))
    }

    /// The writer's field that had a column's name first, if it has no other column. The column was
    /// then added for that field, and not for the one that has the name now.
    fn first_holder(&self, columns: &Columns, column: &str) -> Option<usize> {
        self.declared?;
        let mut oldest_first = self.others.iter().rev();
        let (record, first) = oldest_first.find_map(|it| Some((*it, exactly(it, column)?)))?;
        let mut fields = self.writer.fields.iter();
        let is_heir = |it: &Field| it.aliases.contains(&first.name);
        let position = (fields.position(is_heir)).or(self.follow(first, record, self.writer))?;
        let name = &self.writer.fields[position].name;
        let takes_it = |(other, _): &(String, SqlType)| {
            other != column && self.renamed(columns, other).contains(&position)
        };
        (name != column && !columns.iter().any(takes_it)).then_some(position)
    }

    /// Whether the writer's field with a column's name belongs to another column: it was renamed
    /// since, and a newer field has taken the name.
    fn has_lost_name(&self, columns: &Columns, column: &str, position: usize) -> bool {
        let name = &self.writer.fields[position].name;
        let with_name = |it: &&'a Record| Some((*it, exactly(it, name)?));
        let Some((newest, holder)) = self.others.iter().find_map(with_name) else {
            return false;
        };
        let is_written = |name: &str| names(self.writer).any(|it| it == name);
        let is_heir = |it: &Field| it.aliases.contains(name) && !is_written(&it.name);
        let is_reused = self.follow(holder, newest, self.writer) != Some(position)
            || newest.fields.iter().any(is_heir);
        let takes_it = |(other, _): &(String, SqlType)| {
            let goes_by_name = is_written(other) && self.own(columns, other).is_none();
            other != column && !goes_by_name && self.renamed(columns, other).contains(&position)
        };
        // Without a declaration's schema, only the names tell what the columns stand for.
        self.declared.is_some() && is_reused && columns.iter().any(takes_it)
    }

    /// The fields in the other versions that are a field of the writer.
    pub fn counterparts(&self, field: &Field) -> Vec<&'a Field> {
        let chain = self.chain([field]);
        let counterpart = |record: &&'a Record| {
            let direct = self.follow(field, self.writer, record);
            let direct = direct.map(|it| &record.fields[it]);
            direct.or_else(|| record.fields.iter().find(|it| chain.contains(&*it.name)))
        };
        self.others.iter().filter_map(counterpart).collect()
    }

    fn all(&self) -> impl Iterator<Item = &'a Record> {
        let others = self.others.iter().copied();
        self.declared.into_iter().chain(others).chain([self.writer])
    }

    /// The writer's fields that were or became a column's field.
    fn renamed(&self, columns: &Columns, column: &str) -> Vec<usize> {
        let with_column = |it: &'a Record| Some((it, named(it, columns, column)?));
        let seeds: Vec<_> = match self.declared.and_then(with_column) {
            Some(own) => vec![own],
            None => self.all().filter_map(with_column).collect(),
        };
        let direct = seeds
            .iter()
            .filter_map(|it| self.follow(it.1, it.0, self.writer));
        let mut found: Vec<usize> = direct.collect();
        let chain = self.chain(seeds.iter().map(|it| it.1));
        let fields = names(self.writer).enumerate();
        found.extend(fields.filter(|it| chain.contains(it.1)).map(|it| it.0));
        // A field whose name is the alias of a sibling is a new one.
        let fields = &self.writer.fields;
        found.sort_by_key(|found| {
            fields
                .iter()
                .any(|it| it.aliases.contains(&fields[*found].name))
        });
        found
    }

    /// The names that aliases connect with some Avro fields, over any number of renames.
    fn chain<'f>(&self, fields: impl IntoIterator<Item = &'f Field>) -> BTreeSet<&'f str>
    where
        'a: 'f,
    {
        let fields = fields.into_iter().filter(|it| it.number.is_none());
        let mut chain: BTreeSet<&str> = fields.flat_map(Field::names).collect();
        let renames = self.all().flat_map(|it| &it.fields);
        let mut renames: Vec<&Field> = renames.filter(|it| !it.aliases.is_empty()).collect();
        while let Some(next) = renames
            .iter()
            .position(|it| it.names().any(|it| chain.contains(it)))
        {
            chain.extend(renames.swap_remove(next).names());
        }
        chain
    }

    /// Whether its number identifies a field of `record` in `target`.
    fn is_numbered(&self, field: &Field, record: &Record, target: &Record) -> bool {
        let is_by_name = match self.rule {
            Some(ProtobufFields::Name) => true,
            Some(ProtobufFields::Number) => false,
            Some(ProtobufFields::Guess) | None => record.is_generated() || target.is_generated(),
        };
        if field.number.is_none() || is_by_name {
            return false;
        }
        let has_number = |it: &Field| it.number == field.number;
        let holder = target.fields.iter().find(|it| has_number(it));
        if holder.is_some_and(|it| it.name == field.name) {
            return true;
        }
        let mut ends = [record, target].map(|it| self.position(it));
        ends.sort_unstable();
        let [newer, older] = ends;
        let mut between = self.timeline[newer..older].iter();
        let is_reused = holder.is_some() && between.any(|it| !it.fields.iter().any(has_number));
        let mut steps = self.timeline[newer..=older].windows(2);
        let guesses_name =
            self.rule == Some(ProtobufFields::Guess) && steps.any(|it| is_renumbered(it[1], it[0]));
        !is_reused && !guesses_name
    }

    /// The position in `target` of a field of `record`.
    fn follow(&self, field: &Field, record: &Record, target: &Record) -> Option<usize> {
        let position = |name: &str| names(target).position(|it| it == name);
        if self.is_numbered(field, record, target) {
            return target
                .fields
                .iter()
                .position(|it| it.number == field.number);
        }
        // As in Java, an alias takes a field away from a newer field that reuses its name.
        let is_heir = |it: &Field| it.aliases.contains(&field.name) && position(&it.name).is_none();
        let is_taken = field.presence != Presence::Required && record.fields.iter().any(is_heir);
        let by_name = field.names().skip(usize::from(is_taken)).find_map(position);
        let is_successor = |it: &Field| it.aliases.contains(&field.name);
        by_name.or_else(|| target.fields.iter().position(is_successor))
    }
}

fn names(record: &Record) -> impl Iterator<Item = &str> + Clone {
    record.fields.iter().map(|it| it.name.as_str())
}

fn exactly<'a>(record: &'a Record, name: &str) -> Option<&'a Field> {
    record.fields.iter().find(|it| it.name == name)
}

/// The field that has a column's name, or else has it as an alias.
fn named<'a>(record: &'a Record, columns: &Columns, column: &str) -> Option<&'a Field> {
    let by_name = find_column(names(record), columns, column).map(|it| &record.fields[it]);
    let has_alias = |it: &&Field| find_column(it.names(), columns, column).is_some();
    by_name.or_else(|| record.fields.iter().find(has_alias))
}
