//! Converts between Python objects and the values of schemas. The built-in types are converted
//! here. All others go through `python/ottla/_schema_values.py`.

use std::collections::HashSet;

use ottla::schemas::formats::limits::VALUE_DEPTH;
use ottla::schemas::{Error, ErrorKind, Value};
use pyo3::prelude::*;
use pyo3::types::{PyBool, PyBytes, PyDict, PyFloat, PyInt, PyList, PyString, PyTuple};
use pyo3::{IntoPyObjectExt, intern};

use crate::error::schema_exception;

type Object<'py> = Bound<'py, PyAny>;

/// A Python object, converted for one schema.
#[pyclass(frozen, module = "ottla._ottla")]
pub struct SchemaValue(pub(super) Value);

#[pymethods]
impl SchemaValue {
    /// `writer` is a `SchemaWriter`. With `None`, the result only shows that the types are valid.
    #[new]
    fn new(object: &Object<'_>, writer: &Object<'_>) -> PyResult<SchemaValue> {
        from_python(object, writer, 0).map(SchemaValue)
    }
}

fn from_python(object: &Object<'_>, writer: &Object<'_>, depth: usize) -> PyResult<Value> {
    if VALUE_DEPTH < depth {
        return Err(invalid(format!(
            "the value has more than {VALUE_DEPTH} levels of nesting: check it for a cycle"
        )));
    }
    let items = |all: &Object<'_>| {
        let values = all
            .try_iter()?
            .map(|it| from_python(&it?, writer, depth + 1));
        values.collect::<PyResult<_>>().map(Value::Array)
    };
    if let Ok(text) = object.cast_exact::<PyString>() {
        Ok(Value::String(text.to_str()?.to_owned()))
    } else if let Ok(flag) = object.cast::<PyBool>() {
        Ok(Value::Bool(flag.is_true()))
    } else if object.is_exact_instance_of::<PyInt>() {
        let small = object.extract::<i64>().map(i128::from);
        let number = small.or_else(|_| object.extract());
        number
            .map(Value::Int)
            .map_err(|_| invalid("an int has over 128 bits: pass a Decimal".into()))
    } else if object.is_none() {
        Ok(Value::Null)
    } else if let Ok(dict) = object.cast_exact::<PyDict>() {
        from_dict(dict, writer, depth)
    } else if object.is_instance_of::<PyList>() || object.is_exact_instance_of::<PyTuple>() {
        items(object)
    } else if let Ok(number) = object.cast_exact::<PyFloat>() {
        Ok(Value::Float(number.value()))
    } else if let Ok(bytes) = object.cast::<PyBytes>() {
        Ok(Value::Bytes(bytes.as_bytes().to_vec()))
    } else {
        from_other(object, writer, depth)
    }
}

fn from_dict(dict: &Bound<'_, PyDict>, writer: &Object<'_>, depth: usize) -> PyResult<Value> {
    let (mut members, mut has_other_keys) = (Vec::new(), false);
    // Converting a member may run Python code, and that may change the original.
    for (key, member) in dict.copy()? {
        has_other_keys |= !key.is_instance_of::<PyString>();
        members.push((name(&key)?, from_python(&member, writer, depth + 1)?));
    }
    let mut seen = HashSet::new();
    match members
        .iter()
        .find(|it| has_other_keys && !seen.insert(&it.0))
    {
        Some((key, _)) => Err(invalid(format!(
            "two keys of a dict become {key:?}: remove one"
        ))),
        None => Ok(Value::Object(members)),
    }
}

fn from_other(object: &Object<'_>, writer: &Object<'_>, depth: usize) -> PyResult<Value> {
    let py = object.py();
    let lowered = module(py)?.call_method1(intern!(py, "lower"), (object, writer))?;
    let (kind, content): (String, Object<'_>) = lowered.extract()?;
    Ok(match kind.as_str() {
        "decimal" => Value::Decimal(content.extract()?),
        "date" => Value::Date(content.extract()?),
        "time" => Value::Time(content.extract()?),
        "timestamp" => Value::Timestamp(content.extract()?),
        "local_timestamp" => Value::LocalTimestamp(content.extract()?),
        "uuid" => Value::Uuid(content.extract::<u128>()?.to_be_bytes()),
        "number" => Value::Number(content.extract()?),
        "named" => {
            let (name, inner): (String, Object<'_>) = content.extract()?;
            Value::Named(name, from_python(&inner, writer, depth)?.into())
        }
        _ => from_python(&content, writer, depth)?,
    })
}

fn name(key: &Object<'_>) -> PyResult<String> {
    match key.cast::<PyString>() {
        Ok(text) => Ok(text.to_str()?.to_owned()),
        Err(_) => module(key.py())?.call_method1("key", (key,))?.extract(),
    }
}

/// With `wraps`, the value of a union's branch is in a dict that has the branch's name as its key.
pub fn to_python<'py>(py: Python<'py>, value: &Value, wraps: bool) -> PyResult<Object<'py>> {
    let raise = |kind: &str, content: Object<'py>| {
        match module(py)?.call_method1(kind, (content,))? {
            // Python's dates cover only the years 1 to 9999.
            object if object.is_none() => value.to_text().as_deref().into_bound_py_any(py),
            object => Ok(object),
        }
    };
    match value {
        Value::Null => Ok(py.None().into_bound(py)),
        Value::Bool(it) => it.into_bound_py_any(py),
        Value::Int(it) => match i64::try_from(*it) {
            Ok(small) => small.into_bound_py_any(py),
            Err(_) => it.into_bound_py_any(py),
        },
        Value::Float(it) => it.into_bound_py_any(py),
        Value::String(it) => it.into_bound_py_any(py),
        Value::Bytes(it) => Ok(PyBytes::new(py, it).into_any()),
        Value::Array(items) => {
            let items: PyResult<Vec<_>> = items.iter().map(|it| to_python(py, it, wraps)).collect();
            items?.into_bound_py_any(py)
        }
        Value::Object(members) => {
            let dict = PyDict::new(py);
            for (name, member) in members {
                dict.set_item(name, to_python(py, member, wraps)?)?;
            }
            Ok(dict.into_any())
        }
        Value::Named(name, inner) => {
            let function = if wraps { "to_wrapper" } else { "to_named" };
            module(py)?.call_method1(function, (name, to_python(py, inner, wraps)?))
        }
        Value::Number(it) => raise("ExactFloat", it.into_bound_py_any(py)?),
        Value::Decimal(it) => raise("to_decimal", it.into_bound_py_any(py)?),
        Value::Date(it) => raise("to_date", it.into_bound_py_any(py)?),
        Value::Time(it) => raise("to_time", it.into_bound_py_any(py)?),
        Value::Timestamp(it) => raise("to_timestamp", it.into_bound_py_any(py)?),
        Value::LocalTimestamp(it) => raise("to_local_timestamp", it.into_bound_py_any(py)?),
        Value::Uuid(it) => raise("to_uuid", PyBytes::new(py, it).into_any()),
    }
}

/// Whether a value has a number that a float would round.
pub fn has_long_number(value: &Value) -> bool {
    match value {
        Value::Array(items) => items.iter().any(has_long_number),
        Value::Object(members) => members.iter().any(|it| has_long_number(&it.1)),
        other => matches!(other, Value::Number(_)),
    }
}

fn module(py: Python<'_>) -> PyResult<Bound<'_, PyModule>> {
    py.import(intern!(py, "ottla._schema_values"))
}

fn invalid(message: String) -> PyErr {
    schema_exception(Error::new(ErrorKind::Data, message))
}
