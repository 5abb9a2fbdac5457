//! The aggregates that keep some of their input values. The state of each is the list of those
//! values, and merging a state adds them again. "Earliest" and "latest" refer to arrival order.

use std::collections::VecDeque;
use std::sync::Arc;

use datafusion::arrow::array::{Array, ArrayRef, AsArray};
use datafusion::arrow::datatypes::{DataType, Field, FieldRef};
use datafusion::common::{Result, ScalarValue, plan_err};
use datafusion::functions::core::named_struct;
use datafusion::logical_expr::function::{AccumulatorArgs, StateFieldsArgs};
use datafusion::logical_expr::planner::RawAggregateExpr;
use datafusion::logical_expr::utils::format_state_name;
use datafusion::logical_expr::{
    Accumulator, AggregateUDF, AggregateUDFImpl, Expr, Signature, Volatility, lit,
};
use datafusion::physical_expr::expressions::Literal;
use indexmap::IndexSet;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Kind {
    Earliest,
    Latest,
    List,
    Set,
    CountDistinct,
    Top,
    TopDistinct,
    /// `TOPK` with further columns: its values are structs, ordered by their first field.
    TopRows,
}

pub(super) fn aggregates() -> [AggregateUDF; 7] {
    let kinds = [
        ("earliest_by_offset", Kind::Earliest),
        ("latest_by_offset", Kind::Latest),
        ("collect_list", Kind::List),
        ("collect_set", Kind::Set),
        ("count_distinct", Kind::CountDistinct),
        ("topk", Kind::Top),
        ("topkdistinct", Kind::TopDistinct),
    ];
    let signature = || Signature::variadic_any(Volatility::Immutable);
    kinds.map(|(name, kind)| {
        Collect {
            name,
            kind,
            signature: signature(),
        }
        .into()
    })
}

/// Plans `TOPK(x, other, ..., k)`.
pub(super) fn top_rows(call: &mut RawAggregateExpr) {
    let count = call.args.split_off(call.args.len() - 1);
    let others = (0..).map(|index| format!("col{index}"));
    let names = ["sort_col".to_owned()].into_iter().chain(others);
    let fields = names
        .zip(call.args.drain(..))
        .flat_map(|(name, it)| [lit(name), it]);
    let row = named_struct().call(fields.collect());
    call.args = [vec![row], count].concat();
    let collect = Collect {
        name: "topk_rows",
        kind: Kind::TopRows,
        signature: Signature::variadic_any(Volatility::Immutable),
    };
    call.func = Arc::new(collect.into());
}

#[derive(Debug, PartialEq, Eq, Hash)]
pub(super) struct Collect {
    name: &'static str,
    kind: Kind,
    signature: Signature,
}

/// The arguments after the first.
#[derive(Clone, Copy, Debug)]
struct Options {
    count: Option<usize>,
    ignores_nulls: bool,
}

impl Collect {
    /// The name in statements.
    fn title(&self) -> String {
        self.name.trim_end_matches("_rows").to_uppercase()
    }

    pub(super) fn validate(&self, arguments: &[Expr], distinct: bool) -> Result<()> {
        if distinct {
            return plan_err!("{} does not accept DISTINCT", self.title());
        }
        self.options(arguments.iter().map(Expr::as_literal).collect())
            .map(drop)
    }

    fn options(&self, literals: Vec<Option<&ScalarValue>>) -> Result<Options> {
        let count = |literal: &ScalarValue| match *literal {
            ScalarValue::Int32(Some(count @ 1..)) => Some(count as usize),
            ScalarValue::Int64(Some(count @ 1..)) => Some(count as usize),
            _ => None,
        };
        use {Kind::*, ScalarValue::Boolean};
        let options = match (self.kind, &literals[..]) {
            (List | Set, [_]) => Some((None, false)),
            (Earliest | Latest | CountDistinct, [_]) => Some((None, true)),
            (Earliest | Latest, [_, Some(Boolean(Some(ignores)))]) => Some((None, *ignores)),
            (Earliest | Latest | Top | TopDistinct | TopRows, [_, Some(it)]) => {
                count(it).map(|it| (Some(it), true))
            }
            (Earliest | Latest, [_, Some(it), Some(Boolean(Some(ignores)))]) => {
                count(it).map(|it| (Some(it), *ignores))
            }
            _ => None,
        };
        let expected = match self.kind {
            Earliest | Latest => {
                "a value, and optionally a positive integer literal and TRUE or FALSE"
            }
            Top | TopDistinct => "a value and a positive integer literal",
            TopRows => "values and a positive integer literal",
            List | Set | CountDistinct => "one value",
        };
        match options {
            Some((count, ignores_nulls)) => Ok(Options {
                count,
                ignores_nulls,
            }),
            None => plan_err!("{} takes {expected}", self.title()),
        }
    }
}

impl AggregateUDFImpl for Collect {
    fn name(&self) -> &str {
        self.name
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn return_type(&self, types: &[DataType]) -> Result<DataType> {
        Ok(match self.kind {
            Kind::CountDistinct => DataType::Int64,
            Kind::Earliest | Kind::Latest if !types.get(1).is_some_and(DataType::is_integer) => {
                types[0].clone()
            }
            _ => DataType::new_list(types[0].clone(), true),
        })
    }

    fn state_fields(&self, args: StateFieldsArgs) -> Result<Vec<FieldRef>> {
        Ok(vec![list_state(&args)])
    }

    fn accumulator(&self, args: AccumulatorArgs) -> Result<Box<dyn Accumulator>> {
        let literals = args
            .exprs
            .iter()
            .map(|it| it.downcast_ref::<Literal>().map(Literal::value));
        let options = self.options(literals.collect())?;
        Ok(Box::new(Collector::new(
            self.kind,
            options,
            args.expr_fields[0].data_type(),
        )))
    }
}

/// The field of a [`Collector`]'s state.
pub(super) fn list_state(args: &StateFieldsArgs) -> FieldRef {
    let list = DataType::new_list(args.input_fields[0].data_type().clone(), true);
    Arc::new(Field::new(
        format_state_name(args.name, "values"),
        list,
        true,
    ))
}

#[derive(Debug)]
pub(super) struct Collector {
    kind: Kind,
    options: Options,
    value_type: DataType,
    /// The values of the kinds that use no `set`.
    list: VecDeque<ScalarValue>,
    set: IndexSet<ScalarValue>,
    value_bytes: usize,
}

impl Collector {
    fn new(kind: Kind, options: Options, value_type: &DataType) -> Collector {
        let (list, set) = Default::default();
        Collector {
            kind,
            options,
            value_type: value_type.clone(),
            list,
            set,
            value_bytes: 0,
        }
    }

    /// Collects the distinct values that are not null.
    pub(super) fn distinct(value_type: &DataType) -> Collector {
        Collector::new(
            Kind::Set,
            Options {
                count: None,
                ignores_nulls: true,
            },
            value_type,
        )
    }

    pub(super) fn values(&self) -> Vec<ScalarValue> {
        self.list.iter().chain(&self.set).cloned().collect()
    }

    fn to_list(&self) -> ScalarValue {
        ScalarValue::List(ScalarValue::new_list_nullable(
            &self.values(),
            &self.value_type,
        ))
    }

    fn limit(&self) -> usize {
        self.options.count.unwrap_or(1)
    }

    fn add(&mut self, value: ScalarValue) {
        let size = value.size();
        let evicted = match self.kind {
            Kind::Set | Kind::CountDistinct => self.set.replace(value),
            Kind::List | Kind::Earliest | Kind::Latest => {
                self.list.push_back(value);
                let is_full = self.kind == Kind::Latest && self.list.len() > self.limit();
                if is_full { self.list.pop_front() } else { None }
            }
            Kind::Top | Kind::TopDistinct | Kind::TopRows => {
                let position = match self.kind {
                    Kind::TopRows => {
                        let key = first_field(&value);
                        self.list.partition_point(|it| first_field(it) >= key)
                    }
                    _ => self.list.partition_point(|it| *it > value),
                };
                if self.kind == Kind::TopDistinct && self.list.get(position) == Some(&value) {
                    return;
                }
                self.list.insert(position, value);
                if self.list.len() > self.limit() {
                    self.list.pop_back()
                } else {
                    None
                }
            }
        };
        self.value_bytes = self.value_bytes + size - evicted.map_or(0, |it| it.size());
    }
}

fn first_field(row: &ScalarValue) -> Option<ScalarValue> {
    match row {
        ScalarValue::Struct(row) => ScalarValue::try_from_array(row.column(0), 0).ok(),
        _ => None,
    }
}

impl Accumulator for Collector {
    fn update_batch(&mut self, arguments: &[ArrayRef]) -> Result<()> {
        let values = &arguments[0];
        let nulls = match self.kind {
            Kind::TopRows => values.as_struct().column(0).logical_nulls(),
            _ if self.options.ignores_nulls => values.logical_nulls(),
            _ => None,
        };
        let mut rows =
            (0..values.len()).filter(|row| nulls.as_ref().is_none_or(|it| it.is_valid(*row)));
        // Converting a value is the main cost, so this skips those that cannot stay.
        let wanted = match self.kind {
            Kind::Earliest => self.limit().saturating_sub(self.list.len()),
            Kind::Latest => {
                let present = values.len() - nulls.as_ref().map_or(0, |it| it.null_count());
                rows.by_ref()
                    .take(present.saturating_sub(self.limit()))
                    .for_each(drop);
                usize::MAX
            }
            _ => usize::MAX,
        };
        for row in rows.take(wanted) {
            // A nested value would otherwise keep its entire batch alive.
            self.add(ScalarValue::try_from_array(values, row)?.compacted());
        }
        Ok(())
    }

    fn merge_batch(&mut self, states: &[ArrayRef]) -> Result<()> {
        let mut lists = states[0].as_list::<i32>().iter().flatten();
        lists.try_for_each(|values| self.update_batch(&[values]))
    }

    fn supports_retract_batch(&self) -> bool {
        self.kind == Kind::List
    }

    fn retract_batch(&mut self, arguments: &[ArrayRef]) -> Result<()> {
        for row in 0..arguments[0].len() {
            let value = ScalarValue::try_from_array(&arguments[0], row)?;
            let position = self.list.iter().position(|it| *it == value);
            let removed = position.and_then(|it| self.list.remove(it));
            self.value_bytes -= removed.map_or(0, |it| it.size());
        }
        Ok(())
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        Ok(vec![self.to_list()])
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        match (self.kind, self.options.count, self.list.front()) {
            (Kind::CountDistinct, ..) => Ok(ScalarValue::Int64(Some(self.set.len() as i64))),
            (Kind::Earliest | Kind::Latest, None, Some(value)) => Ok(value.clone()),
            (Kind::Earliest | Kind::Latest, None, None) => ScalarValue::try_from(&self.value_type),
            _ => Ok(self.to_list()),
        }
    }

    fn size(&self) -> usize {
        size_of_val(self) + self.value_bytes
    }
}
