//! Turns an entry of a table of functions into a scalar function of DataFusion.

use std::hash::{Hash, Hasher};
use std::sync::Arc;

use datafusion::arrow::array::{
    ArrayRef, BinaryBuilder, BooleanBuilder, Int64Builder, ListBuilder, MapBuilder, MapFieldNames,
    PrimitiveBuilder, StringBuilder,
};
use datafusion::arrow::datatypes::{
    ArrowPrimitiveType, DataType, Date32Type, Float64Type, Int32Type, Int64Type,
    Time64MicrosecondType, TimestampMicrosecondType,
};
use datafusion::common::{Result, ScalarValue, exec_err, internal_err, plan_err};
use datafusion::logical_expr::scalar_doc_sections::DOC_SECTION_OTHER;
use datafusion::logical_expr::{
    ColumnarValue, Documentation, Expr, ScalarFunctionArgs, ScalarUDF, ScalarUDFImpl, Signature,
    TypeSignature, Volatility,
};

use super::parameter::{Parameter, type_name};
use super::row::{NoValue, Row, Value};
use crate::types::SqlType;

/// The most bytes that one call returns for a batch. Arrow's offsets overflow at 2 GiB.
pub(super) const MAX_BATCH_BYTES: usize = 256 << 20;

type Entries = Vec<(String, String)>;

/// An entry of a table of functions.
#[derive(Debug)]
pub(super) struct Function {
    pub(super) name: &'static str,
    parameters: &'static [Parameter],
    optional: usize,
    repeats_last: bool,
    /// The function that a call stands for if an argument is `BYTES`.
    for_bytes: Option<&'static Function>,
    body: Body,
}

/// An implementation. Most compute one row at a time, and are named after their result.
#[derive(Debug)]
pub(super) enum Body {
    Boolean(fn(&Row) -> Value<bool>),
    Int(fn(&Row) -> Value<i32>),
    BigInt(fn(&Row) -> Value<i64>),
    Double(fn(&Row) -> Value<f64>),
    Date(fn(&Row) -> Value<i32>),
    Time(fn(&Row) -> Value<i64>),
    Timestamp(fn(&Row) -> Value<i64>),
    Text(fn(&Row) -> Value<String>),
    Bytes(fn(&Row) -> Value<Vec<u8>>),
    BigInts(fn(&Row) -> Value<Vec<i64>>),
    Texts(fn(&Row) -> Value<Vec<String>>),
    ByteLists(fn(&Row) -> Value<Vec<Vec<u8>>>),
    TextMap(fn(&Row) -> Value<Entries>),
    /// Computes the result's type, and the result from arrays of the same length.
    Batch(
        fn(&[DataType]) -> Result<DataType>,
        fn(&[ArrayRef], &DataType) -> Result<ArrayRef>,
    ),
    /// Replaces the call with other functions. It must use each argument at most once, or nested
    /// calls would grow exponentially.
    Rewrite(fn(Vec<Expr>, &[DataType]) -> Expr),
}

impl Function {
    pub(super) const fn new(
        name: &'static str,
        parameters: &'static [Parameter],
        body: Body,
    ) -> Self {
        Function {
            name,
            parameters,
            optional: 0,
            repeats_last: false,
            for_bytes: None,
            body,
        }
    }

    /// Makes the last `count` parameters optional.
    pub(super) const fn optional(mut self, count: usize) -> Self {
        self.optional = count;
        self
    }

    pub(super) const fn repeating(mut self) -> Self {
        self.repeats_last = true;
        self
    }

    pub(super) const fn for_bytes(mut self, overload: &'static Function) -> Self {
        self.for_bytes = Some(overload);
        self
    }

    pub(super) fn udf(&'static self) -> ScalarUDF {
        let signatures = vec![TypeSignature::UserDefined, TypeSignature::Nullary];
        let description = "A function of ksqlDB. See docs/sql/functions.md.";
        ScalarUDF::from(Udf {
            function: self,
            signature: Signature::one_of(signatures, Volatility::Immutable),
            documentation: Documentation::builder(DOC_SECTION_OTHER, description, self.syntax())
                .build(),
        })
    }

    /// The entry that `udf` was made from.
    pub(super) fn of(udf: &ScalarUDF) -> Option<&'static Function> {
        Some(udf.inner().downcast_ref::<Udf>()?.function)
    }

    /// Validates a call, and returns its replacement or its arguments.
    pub(super) fn plan(
        &self,
        arguments: Vec<Expr>,
        types: &[DataType],
    ) -> Result<Result<Expr, Vec<Expr>>> {
        if let Some(overload) = self.for_bytes
            && types.iter().any(DataType::is_binary)
        {
            overload.coerce(types)?;
            return Ok(Ok(overload.udf().call(arguments)));
        }
        let coerced = self.coerce(types)?;
        for (parameter, argument) in self.parameters.iter().zip(&arguments) {
            if let (Parameter::Syntax(validate), Expr::Literal(value, _)) = (parameter, argument)
                && let Some(Err(message)) = value.try_as_str().flatten().map(validate)
            {
                return plan_err!("{}: {message}", self.name.to_uppercase());
            }
        }
        match self.body {
            Body::Rewrite(rewrite) => Ok(Ok(rewrite(arguments, types))),
            _ => self.return_type(&coerced).map(|_| Err(arguments)),
        }
    }

    fn syntax(&self) -> String {
        let required = self.parameters.len() - self.optional;
        let names = self
            .parameters
            .iter()
            .enumerate()
            .map(|(index, it)| match index < required {
                true => it.name().to_owned(),
                false => format!("[{}]", it.name()),
            });
        let names: Vec<_> = names
            .chain(self.repeats_last.then(|| "...".to_owned()))
            .collect();
        format!("{}({})", self.name.to_uppercase(), names.join(", "))
    }

    fn coerce(&self, types: &[DataType]) -> Result<Vec<DataType>> {
        let repeated = self.parameters.last().filter(|_| self.repeats_last);
        let coerced = types.iter().enumerate();
        let coerced =
            coerced.map(|(index, it)| self.parameters.get(index).or(repeated)?.coerce(it));
        match coerced.collect() {
            Some(coerced) if types.len() + self.optional >= self.parameters.len() => Ok(coerced),
            _ => {
                let given: Vec<_> = types.iter().map(type_name).collect();
                plan_err!(
                    "{} does not accept the arguments ({})",
                    self.syntax(),
                    given.join(", ")
                )
            }
        }
    }

    fn return_type(&self, types: &[DataType]) -> Result<DataType> {
        let text = || Box::new(SqlType::String);
        let sql_type = match self.body {
            Body::Boolean(_) => SqlType::Boolean,
            Body::Int(_) => SqlType::Int,
            Body::BigInt(_) => SqlType::BigInt,
            Body::Double(_) => SqlType::Double,
            Body::Date(_) => SqlType::Date,
            Body::Time(_) => SqlType::Time,
            Body::Timestamp(_) => SqlType::Timestamp,
            Body::Text(_) => SqlType::String,
            Body::Bytes(_) => SqlType::Bytes,
            Body::BigInts(_) => SqlType::Array(Box::new(SqlType::BigInt)),
            Body::Texts(_) => SqlType::Array(text()),
            Body::ByteLists(_) => SqlType::Array(Box::new(SqlType::Bytes)),
            Body::TextMap(_) => SqlType::Map(text(), text()),
            Body::Batch(return_type, _) => return return_type(types),
            Body::Rewrite(_) => return internal_err!("{} was not rewritten", self.name),
        };
        Ok(sql_type.to_arrow())
    }
}

#[derive(Debug)]
struct Udf {
    function: &'static Function,
    signature: Signature,
    documentation: Documentation,
}

impl PartialEq for Udf {
    fn eq(&self, other: &Udf) -> bool {
        std::ptr::eq(self.function, other.function)
    }
}

impl Eq for Udf {}

impl Hash for Udf {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.function.name.hash(state);
    }
}

impl ScalarUDFImpl for Udf {
    fn name(&self) -> &str {
        self.function.name
    }

    fn signature(&self) -> &Signature {
        &self.signature
    }

    fn documentation(&self) -> Option<&Documentation> {
        Some(&self.documentation)
    }

    fn coerce_types(&self, types: &[DataType]) -> Result<Vec<DataType>> {
        self.function.coerce(types)
    }

    fn return_type(&self, types: &[DataType]) -> Result<DataType> {
        self.function.return_type(types)
    }

    fn invoke_with_args(&self, call: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let is_constant = call
            .args
            .iter()
            .all(|it| matches!(it, ColumnarValue::Scalar(_)));
        let rows = if is_constant { 1 } else { call.number_rows };
        let is_batch = matches!(self.function.body, Body::Batch(..));
        let arguments = call.args.iter().map(|it| match it {
            ColumnarValue::Array(array) => Ok(array.clone()),
            ColumnarValue::Scalar(value) => value.to_array_of_size(if is_batch { rows } else { 1 }),
        });
        let arguments = arguments.collect::<Result<Vec<_>>>()?;
        let batch = Batch {
            name: self.function.name,
            arguments: &arguments,
            rows,
        };
        let result = batch.evaluate(&self.function.body, call.return_type())?;
        Ok(match is_constant {
            true => ColumnarValue::Scalar(ScalarValue::try_from_array(&result, 0)?),
            false => ColumnarValue::Array(result),
        })
    }
}

/// The arguments of a call for all rows.
pub(super) struct Batch<'a> {
    pub(super) name: &'static str,
    pub(super) arguments: &'a [ArrayRef],
    pub(super) rows: usize,
}

impl Batch<'_> {
    fn evaluate(&self, body: &Body, result: &DataType) -> Result<ArrayRef> {
        Ok(match *body {
            Body::Int(body) => self.primitives::<Int32Type>(result, &body)?,
            Body::BigInt(body) => self.primitives::<Int64Type>(result, &body)?,
            Body::Double(body) => self.primitives::<Float64Type>(result, &body)?,
            Body::Date(body) => self.primitives::<Date32Type>(result, &body)?,
            Body::Time(body) => self.primitives::<Time64MicrosecondType>(result, &body)?,
            Body::Timestamp(body) => self.primitives::<TimestampMicrosecondType>(result, &body)?,
            Body::Boolean(body) => {
                let mut out = BooleanBuilder::with_capacity(self.rows);
                self.each(&body, |_| 0, |it| out.append_option(it))?;
                Arc::new(out.finish())
            }
            Body::Text(body) => {
                let mut out = StringBuilder::with_capacity(self.rows, 0);
                self.each(&body, String::len, |it| out.append_option(it))?;
                Arc::new(out.finish())
            }
            Body::Bytes(body) => {
                let mut out = BinaryBuilder::with_capacity(self.rows, 0);
                self.each(&body, Vec::len, |it| out.append_option(it))?;
                Arc::new(out.finish())
            }
            Body::BigInts(body) => {
                let mut out = ListBuilder::new(Int64Builder::new());
                let append = |it: Option<Vec<_>>| out.append_option(it.map(present));
                self.each(&body, |it| it.len() * 8, append)?;
                Arc::new(out.finish())
            }
            Body::Texts(body) => {
                let mut out = ListBuilder::new(StringBuilder::new());
                let append = |it: Option<Vec<_>>| out.append_option(it.map(present));
                self.each(&body, |it| it.iter().map(|it| it.len() + 4).sum(), append)?;
                Arc::new(out.finish())
            }
            Body::ByteLists(body) => {
                let mut out = ListBuilder::new(BinaryBuilder::new());
                let append = |it: Option<Vec<_>>| out.append_option(it.map(present));
                self.each(&body, |it| it.iter().map(|it| it.len() + 4).sum(), append)?;
                Arc::new(out.finish())
            }
            Body::TextMap(body) => self.text_maps(body)?,
            Body::Batch(_, evaluate) => evaluate(self.arguments, result)?,
            Body::Rewrite(_) => return internal_err!("{} was not rewritten", self.name),
        })
    }

    pub(super) fn primitives<T: ArrowPrimitiveType>(
        &self,
        result: &DataType,
        body: &dyn Fn(&Row) -> Value<T::Native>,
    ) -> Result<ArrayRef> {
        let mut out =
            PrimitiveBuilder::<T>::with_capacity(self.rows).with_data_type(result.clone());
        self.each(body, |_| 0, |it| out.append_option(it))?;
        Ok(Arc::new(out.finish()))
    }

    fn text_maps(&self, body: fn(&Row) -> Value<Entries>) -> Result<ArrayRef> {
        let (entry, key, value) = ("entries".to_owned(), "key".to_owned(), "value".to_owned());
        let names = Some(MapFieldNames { entry, key, value });
        let mut out = MapBuilder::new(names, StringBuilder::new(), StringBuilder::new());
        let mut appended = Ok(());
        let size = |map: &Entries| map.iter().map(|it| it.0.len() + it.1.len() + 8).sum();
        self.each(&body, size, |map| {
            for (key, value) in map.iter().flatten() {
                out.keys().append_value(key);
                out.values().append_value(value);
            }
            if appended.is_ok() {
                appended = out.append(map.is_some());
            }
        })?;
        appended?;
        Ok(Arc::new(out.finish()))
    }

    fn each<T>(
        &self,
        body: &dyn Fn(&Row) -> Value<T>,
        size: fn(&T) -> usize,
        mut append: impl FnMut(Option<T>),
    ) -> Result<()> {
        let name = || self.name.to_uppercase();
        let mut bytes = 0;
        for index in 0..self.rows {
            match body(&Row {
                arguments: self.arguments,
                index,
            }) {
                Ok(value) => {
                    bytes += size(&value);
                    if bytes > MAX_BATCH_BYTES {
                        return exec_err!("{}: the results for one batch exceed 256 MiB", name());
                    }
                    append(Some(value));
                }
                Err(NoValue::Null) => append(None),
                Err(NoValue::Error(message)) => return exec_err!("{}: {message}", name()),
            }
        }
        Ok(())
    }
}

fn present<T>(values: Vec<T>) -> impl Iterator<Item = Option<T>> {
    values.into_iter().map(Some)
}
