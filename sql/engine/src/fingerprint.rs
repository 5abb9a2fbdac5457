//! The meaning of a query's state. `CREATE OR REPLACE` keeps the state if that stays the same.

use datafusion::arrow::datatypes::DataType;
use datafusion::common::tree_node::{Transformed, TreeNode, TreeNodeRecursion};
use datafusion::common::{DFSchema, JoinType};
use datafusion::logical_expr::expr::AggregateFunction;
use datafusion::logical_expr::{Expr, ExprSchemable};
use ottla_sql_dialect::{JoinKind, Kind, SqlType, StreamingPlan, UserCall, Window, WindowShape};

use crate::codec;
use crate::error::{Error, Result};

/// Everything that a query's state depends on. It may change between releases: do not store it.
#[derive(Clone, Debug, Default)]
pub struct Fingerprint(Vec<Part>);

/// One property. The parts before it decide which property it is.
#[derive(Clone, Debug)]
struct Part {
    subject: String,
    /// The form that must stay the same.
    meaning: String,
    /// Its expressions, if it has any.
    items: Option<Vec<Item>>,
    /// Whether a conversion of the state can follow further items.
    may_grow: bool,
    /// The form for errors.
    text: String,
}

/// An expression, without the types of its values.
#[derive(Clone, Debug)]
struct Item {
    text: String,
    /// The definitions of the user-defined functions that it calls.
    digests: Vec<u64>,
}

impl Item {
    fn new(expr: &Expr, input: &DFSchema) -> Result<Item> {
        Ok(Item {
            text: label(expr, input)?,
            digests: UserCall::digests(expr)?,
        })
    }
}

impl Part {
    /// Whether the replacement has the same items, or more if it may.
    fn is_kept_in(&self, new: &Part) -> bool {
        let (Some(own), Some(others)) = (&self.items, &new.items) else {
            return self.meaning == new.meaning;
        };
        match self.may_grow {
            true => own
                .iter()
                .all(|own| others.iter().any(|it| it.text == own.text)),
            false => own
                .iter()
                .map(|it| &it.text)
                .eq(others.iter().map(|it| &it.text)),
        }
    }

    fn has_changed_function_in(&self, new: &Part) -> bool {
        let is_changed = |own: &Item| {
            let mut others = new.items.iter().flatten();
            others.any(|it| it.text == own.text && it.digests != own.digests)
        };
        self.items.iter().flatten().any(is_changed)
    }
}

impl Fingerprint {
    /// Checks that a replacement of the query `name` can continue with this query's state. The
    /// error names a difference.
    pub fn check_replacement(&self, replacement: &Fingerprint, name: &str) -> Result<()> {
        let mut pairs = self.0.iter().zip(&replacement.0);
        // A difference that a conversion can follow is not the reason for a rejection.
        let lost = pairs.clone().find(|(old, new)| !old.is_kept_in(new));
        let Some((old, new)) = lost.or_else(|| pairs.find(|(old, new)| old.meaning != new.meaning))
        else {
            assert_eq!(self.0.len(), replacement.0.len());
            return Ok(());
        };
        let change = match old.text == new.text {
            true => String::new(),
            false => format!(" from {} to {}", old.text, new.text),
        };
        Err(Error::Unsupported(format!(
            "cannot keep the state of {name}, because {} would change{change}: add WITH \
             (RESET=true) to process the input again",
            old.subject
        )))
    }

    /// Whether a replacement stores at least the same values, whatever their types are and however
    /// their functions are defined.
    pub(crate) fn is_kept_in(&self, replacement: &Fingerprint) -> bool {
        let mut pairs = self.0.iter().zip(&replacement.0);
        pairs.all(|(old, new)| old.is_kept_in(new))
    }

    /// Whether a stored value stems from a function that the replacement defines differently.
    pub(crate) fn has_changed_function_in(&self, replacement: &Fingerprint) -> bool {
        let mut pairs = self.0.iter().zip(&replacement.0);
        pairs.any(|(old, new)| old.has_changed_function_in(new))
    }

    /// Sets the items of the last part, and adds the values that they turn into strings. A wider
    /// type can change such a string, as from `1.5` to `1.50`, and no conversion can follow that.
    fn add_items(&mut self, exprs: &[Expr], input: &DFSchema, may_grow: bool) -> Result<()> {
        let items = exprs.iter().map(|it| Item::new(it, input));
        let items = items.collect::<Result<Vec<_>>>()?;
        let mut formatted = items.clone();
        self.set_items(items, may_grow);
        let (mut forms, mut names) = (Vec::new(), Vec::new());
        for (expr, item) in exprs.iter().zip(&mut formatted) {
            let mut add = |argument: &Expr| {
                if let Ok(data_type) = argument.get_type(input)
                    && let Some(form) = text_form(&data_type)
                {
                    item.text += &format!(" {form}");
                    forms.push(form);
                    names.push(format!(
                        "{} {}",
                        argument.human_display(),
                        type_name(&data_type)
                    ));
                }
                Ok(TreeNodeRecursion::Continue)
            };
            expr.apply(|it| match makes_string(it, input) {
                true => it.apply_children(&mut add),
                false => Ok(TreeNodeRecursion::Continue),
            })?;
        }
        let subject = "the values that it stores as strings".into();
        self.add(subject, forms.join("\n"), &names);
        self.set_items(formatted, may_grow);
        Ok(())
    }

    fn set_items(&mut self, items: Vec<Item>, may_grow: bool) {
        let part = self.0.last_mut().expect("the caller has added a part");
        part.items = Some(items);
        part.may_grow = may_grow;
    }

    fn add(&mut self, subject: String, meaning: String, items: &[String]) {
        let text = match items {
            [] => "none".to_owned(),
            _ => format!("({})", items.join(", ")),
        };
        self.0.push(Part {
            subject,
            meaning,
            items: None,
            may_grow: false,
            text,
        });
    }

    fn add_text(&mut self, subject: String, items: &[String]) {
        self.add(subject, format!("{items:?}"), items);
    }

    /// `indexes` has the index of each scan's relation among the distinct ones.
    pub(crate) fn add_sources(&mut self, plan: &StreamingPlan, indexes: &[usize]) {
        let relations = || plan.sources.iter().map(|it| &it.relation);
        let topics = relations().map(|it| format!("{} on topic {}", it.kind, it.topic));
        let topics: Vec<String> = topics.collect();
        self.add(
            "its sources".into(),
            format!("{topics:?} {indexes:?}"),
            &topics,
        );
        for relation in relations() {
            let name = &relation.name;
            let time = relation.event_time.iter();
            let time = time.flat_map(|it| [Some(it.column.clone()), it.pattern.clone()]);
            let time: Vec<String> = time.flatten().collect();
            self.add_text(format!("the TIMESTAMP of {name}"), &time);
            if relation.kind == Kind::Table {
                let keys = relation
                    .keys()
                    .map(|it| format!("{} {}", it.name, it.sql_type));
                self.add_text(format!("the key of {name}"), &keys.collect::<Vec<_>>());
            }
        }
    }

    pub(crate) fn add_join(&mut self, subject: String, kind: JoinKind, join_type: JoinType) {
        let detail = match kind {
            JoinKind::StreamTable | JoinKind::TableTable => "on the primary key".to_owned(),
            JoinKind::ForeignKey => "on a foreign key".to_owned(),
            JoinKind::StreamStream(it) => format!(
                "WITHIN ({} ms, {} ms) GRACE PERIOD {} ms",
                it.before_ms, it.after_ms, it.grace_ms
            ),
        };
        let keyword = join_type.to_string().to_uppercase();
        self.add_text(subject, &[format!("{keyword} JOIN {detail}")]);
    }

    /// Adds expressions that the keys of the state have, or depend on.
    pub(crate) fn add_keys(
        &mut self,
        subject: String,
        exprs: &[Expr],
        input: &DFSchema,
    ) -> Result<()> {
        self.add_values(subject, exprs, input)?;
        self.add_items(exprs, input, false)
    }

    /// Adds the columns that a join stores.
    pub(crate) fn add_columns(
        &mut self,
        subject: String,
        exprs: &[Expr],
        input: &DFSchema,
    ) -> Result<()> {
        self.add_values(subject, exprs, input)?;
        self.add_items(exprs, input, true)
    }

    fn add_values(&mut self, subject: String, exprs: &[Expr], input: &DFSchema) -> Result<()> {
        let (mut meanings, mut items) = (Vec::new(), Vec::new());
        for expr in exprs {
            let data_type = expr.get_type(input)?;
            let expr = plain(expr, input)?;
            meanings.push(format!("{} {data_type}", identity(&expr)?));
            items.push(format!(
                "{} {}",
                expr.human_display(),
                type_name(&data_type)
            ));
        }
        self.add(subject, meanings.join("\n"), &items);
        Ok(())
    }

    /// `signature` describes the encoding of the functions' states.
    pub(crate) fn add_aggregates(
        &mut self,
        calls: &[Expr],
        signature: &str,
        input: &DFSchema,
    ) -> Result<()> {
        let (mut meanings, mut items) = (vec![signature.to_owned()], Vec::new());
        for call in calls {
            let Expr::AggregateFunction(function) = call.clone().unalias_nested().data else {
                unreachable!("the aggregate has compiled its calls");
            };
            let types = function.params.args.iter().map(|it| it.get_type(input));
            let types = types.collect::<Result<Vec<_>, _>>()?;
            let names: Vec<String> = types.iter().map(type_name).collect();
            let types: Vec<DataType> = types.into_iter().map(|it| widest(&function, it)).collect();
            let call = plain(call, input)?;
            meanings.push(format!("{} {types:?}", identity(&call)?));
            items.push(format!(
                "{} of {}",
                call.human_display(),
                names.join(" and ")
            ));
        }
        self.add("its aggregates".into(), meanings.join("\n"), &items);
        self.add_items(calls, input, true)
    }

    /// Adds whether the query aggregates, and its window.
    pub(crate) fn add_grouping(&mut self, plan: &StreamingPlan, has_aggregate: bool) {
        let clause = has_aggregate.then(|| "GROUP BY".to_owned());
        self.add_text("its grouping".into(), clause.as_slice());
        self.add_text("its WINDOW".into(), plan.window.map(window_text).as_slice());
        let emit = format!("{:?}", plan.emit).to_uppercase();
        self.add_text("its EMIT".into(), &[emit]);
    }
}

/// The name by which a replacement finds the stored value of an expression.
pub(crate) fn label(expr: &Expr, input: &DFSchema) -> Result<String> {
    Ok(plain(expr, input)?.to_string())
}

/// The text of an expression has only the names of user-defined functions, which can be replaced.
fn identity(expr: &Expr) -> Result<String> {
    Ok(format!("{expr} {:?}", UserCall::digests(expr)?))
}

/// The expression without aliases, and without the casts that a source's `INT` needs only until
/// it is widened.
fn plain(expr: &Expr, input: &DFSchema) -> Result<Expr> {
    let is_int = |it: &Expr| it.get_type(input).is_ok_and(|it| it == DataType::Int32);
    let unaliased = expr.clone().unalias_nested().data;
    let stripped = unaliased.transform_down(|expr| match expr {
        Expr::Cast(cast) if *cast.field.data_type() == DataType::Int64 && is_int(&cast.expr) => {
            Ok(Transformed::yes(*cast.expr))
        }
        other => Ok(Transformed::no(other)),
    })?;
    Ok(stripped.data)
}

/// Whether an expression computes a string from its arguments.
fn makes_string(expr: &Expr, input: &DFSchema) -> bool {
    let computes = match expr {
        Expr::Cast(_) | Expr::TryCast(_) => true,
        Expr::ScalarFunction(call) => call.name() != "get_field",
        _ => false,
    };
    let is_string = |it: DataType| codec::plain(&it) == DataType::Utf8;
    computes && expr.get_type(input).is_ok_and(is_string)
}

/// The properties of a type that appear in the text of its values, and that widening can change.
fn text_form(data_type: &DataType) -> Option<String> {
    match codec::plain(data_type) {
        DataType::Decimal128(_, scale) => Some(scale.to_string()),
        DataType::List(item) | DataType::Map(item, _) => text_form(item.data_type()),
        DataType::Struct(fields) => {
            let forms = fields
                .iter()
                .map(|it| (it.name(), text_form(it.data_type())));
            Some(format!("{:?}", forms.collect::<Vec<_>>()))
        }
        _ => None,
    }
}

/// One type for all types of an argument that give a function the same state.
fn widest(call: &AggregateFunction, argument: DataType) -> DataType {
    match (call.func.name(), argument) {
        (_, argument) if call.params.distinct => argument,
        ("count", _) => DataType::Null,
        ("sum" | "avg" | "min" | "max", DataType::Int32) => DataType::Int64,
        ("sum" | "avg" | "min" | "max", DataType::Decimal128(_, scale)) => {
            DataType::Decimal128(38, scale)
        }
        (_, argument) => argument,
    }
}

fn type_name(data_type: &DataType) -> String {
    SqlType::from_arrow(data_type).map_or_else(|| data_type.to_string(), |it| it.to_string())
}

fn window_text(window: Window) -> String {
    let shape = match window.shape {
        WindowShape::Tumbling { size_ms } => format!("TUMBLING SIZE {size_ms} ms"),
        WindowShape::Hopping {
            size_ms,
            advance_ms,
        } => format!("HOPPING SIZE {size_ms} ms, ADVANCE BY {advance_ms} ms"),
        WindowShape::Session { gap_ms } => format!("SESSION {gap_ms} ms"),
    };
    format!("{shape}, GRACE PERIOD {} ms", window.grace_ms)
}
