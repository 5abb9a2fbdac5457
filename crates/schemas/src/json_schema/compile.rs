//! Checks the keywords of a schema, and turns them into a [`Graph`].
//!
//! Only subschemas that the root reaches are compiled. A queue takes the place of recursion,
//! because a chain of references can be as long as the text allows.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};
use std::ptr;

use super::documents::{Documents, Draft, Place, dynamic_anchor, member, split};
use super::graph::{ANYTHING, Bound, Contains, Count, Graph, Id, NOTHING, Node, Rules, Types};
use super::number::Number;
use super::pattern::Patterns;
use crate::error::Error;
use crate::value::Value;

/// Compiles the first document.
pub fn compile(documents: &Documents<'_>) -> Result<Graph, Error> {
    let mut compiler = Compiler {
        documents,
        graph: Graph::default(),
        ids: BTreeMap::new(),
        queue: Vec::new(),
        origins: Vec::new(),
        patterns: Patterns::default(),
        pattern_ids: BTreeMap::new(),
        current: documents.root(),
    };
    compiler.push(Node::Constant(true));
    compiler.push(Node::Constant(false));
    compiler.graph.root = compiler.schema(documents.root().value)?;
    while let Some((id, place)) = compiler.queue.pop() {
        compiler.current = place;
        compiler.graph.nodes[id] = compiler.node()?;
    }
    match cycle(&compiler.graph) {
        None => Ok(compiler.graph),
        Some(id) => Err(documents.error(
            compiler.origins[id],
            "the schema refers to itself without a property or an item in between",
        )),
    }
}

struct Compiler<'a> {
    documents: &'a Documents<'a>,
    graph: Graph,
    ids: BTreeMap<*const Value, Id>,
    /// The subschemas that have an id but no node yet.
    queue: Vec<(Id, Place<'a>)>,
    /// For each node, the subschema that it came from.
    origins: Vec<&'a Value>,
    patterns: Patterns,
    pattern_ids: BTreeMap<&'a str, usize>,
    current: Place<'a>,
}

impl<'a> Compiler<'a> {
    fn node(&mut self) -> Result<Node, Error> {
        let mut parts = Vec::new();
        if let Some(reference) = self.get("$ref") {
            let node = self.reference(reference, false)?;
            if self.documents.draft(self.current) <= Draft::V7 {
                return Ok(node);
            }
            parts.push(node);
        }
        self.applicators(&mut parts)?;
        let mut rules = Box::<Rules>::default();
        self.scalars(&mut rules)?;
        self.arrays(&mut rules)?;
        self.objects(&mut rules)?;
        self.dependencies(&mut rules)?;
        let mut properties = self.optional(self.since(Draft::V2019, "unevaluatedProperties"))?;
        let mut items = self.optional(self.since(Draft::V2019, "unevaluatedItems"))?;
        // Without other subschemas for the same value, these are the simpler keywords.
        if parts.is_empty() && rules.dependent_schemas.is_empty() && rules.contains.is_none() {
            rules.additional_properties = rules.additional_properties.or(properties.take());
            rules.items = rules.items.or(items.take());
        }
        if *rules != Rules::default() {
            parts.insert(0, Node::Rules(rules));
        }
        let node = match parts.len() {
            0 | 1 => parts.pop().unwrap_or(Node::Ref(ANYTHING, None)),
            _ => Node::All(parts.into_iter().map(|it| self.push(it)).collect()),
        };
        Ok(match properties.or(items) {
            None => node,
            Some(_) => Node::Unevaluated {
                inner: self.push(node),
                properties,
                items,
            },
        })
    }

    fn applicators(&mut self, parts: &mut Vec<Node>) -> Result<(), Error> {
        let recursive = self.since(Draft::V2019, "$recursiveRef");
        if let Some(reference) = self.since(Draft::V2020, "$dynamicRef").or(recursive) {
            parts.push(self.reference(reference, true)?);
        }
        let all: fn(Vec<Id>) -> Node = Node::All;
        for (keyword, node) in [("allOf", all), ("anyOf", Node::Any), ("oneOf", Node::One)] {
            if let Some(value) = self.get(keyword) {
                parts.push(node(self.schemas(value)?));
            }
        }
        parts.extend(self.optional(self.get("not"))?.map(Node::Not));
        if let Some(condition) = self.optional(self.since(Draft::V7, "if"))? {
            let then = self.optional(self.get("then"))?.unwrap_or(ANYTHING);
            let otherwise = self.optional(self.get("else"))?.unwrap_or(ANYTHING);
            parts.push(Node::If([condition, then, otherwise]));
        }
        Ok(())
    }

    fn reference(&mut self, value: &'a Value, dynamic: bool) -> Result<Node, Error> {
        let (documents, text) = (self.documents, self.string(value)?);
        let target = documents.resolve(self.current.resource, text);
        let target = target.map_err(|message| documents.error(value, &message))?;
        let name = dynamic_anchor(target.value).filter(|it| dynamic && *it == split(text).1);
        if let Some(name) = name.filter(|it| !self.graph.dynamic_anchors.contains_key(*it)) {
            let mut ids = BTreeMap::new();
            for place in documents.dynamic_anchors.get(name).into_iter().flatten() {
                ids.insert(place.resource, self.enqueue(*place)?);
            }
            self.graph.dynamic_anchors.insert(name.into(), ids);
        }
        Ok(Node::Ref(self.enqueue(target)?, name.map(String::from)))
    }

    fn scalars(&mut self, rules: &mut Rules) -> Result<(), Error> {
        rules.types = self.get("type").map(|it| self.types(it)).transpose()?;
        if let Some(value) = self.get("enum") {
            let values = self.array(value)?.iter();
            rules.values = Some(values.map(|it| (it.to_json(), it.clone())).collect());
        }
        if let Some(value) = self.since(Draft::V6, "const") {
            let text = value.to_json();
            let allowed = rules
                .values
                .as_ref()
                .is_none_or(|it| it.contains_key(&text));
            rules.values = Some(allowed.then(|| (text, value.clone())).into_iter().collect());
        }
        rules.minimum = self.bound("minimum", "exclusiveMinimum", Ordering::Greater)?;
        rules.maximum = self.bound("maximum", "exclusiveMaximum", Ordering::Less)?;
        if let Some(value) = self.get("multipleOf") {
            let positive = Number::of(value).filter(|it| it.compare(Number::Int(0)).is_gt());
            let error = || self.expected("a number above 0", value);
            rules.multiple_of = Some(positive.ok_or_else(error)?);
        }
        rules.length = self.count("minLength", "maxLength")?;
        if let Some(value) = self.get("pattern") {
            rules.pattern = Some(self.pattern(self.string(value)?, value)?);
        }
        Ok(())
    }

    fn arrays(&mut self, rules: &mut Rules) -> Result<(), Error> {
        rules.item_count = self.count("minItems", "maxItems")?;
        let (prefix, rest) = match self.get("items") {
            tuple @ Some(Value::Array(_)) => (tuple, self.get("additionalItems")),
            items => (self.since(Draft::V2020, "prefixItems"), items),
        };
        if let Some(prefix) = prefix {
            rules.prefix_items = self.schemas(prefix)?;
        }
        rules.items = self.optional(rest)?;
        rules.unique_items = match self.get("uniqueItems") {
            None => false,
            Some(Value::Bool(it)) => *it,
            Some(other) => return Err(self.expected("a boolean", other)),
        };
        if let Some(schema) = self.optional(self.since(Draft::V6, "contains"))? {
            let min = self.size(self.since(Draft::V2019, "minContains"))?;
            let max = self.size(self.since(Draft::V2019, "maxContains"))?;
            let min = min.unwrap_or(1);
            rules.contains = Some(Contains {
                schema,
                count: Count { min, max },
                evaluates: self.documents.draft(self.current) >= Draft::V2020,
            });
        }
        Ok(())
    }

    fn objects(&mut self, rules: &mut Rules) -> Result<(), Error> {
        rules.property_count = self.count("minProperties", "maxProperties")?;
        for (name, value) in self.members(self.get("properties"))? {
            rules.properties.insert(name.clone(), self.schema(value)?);
            if self.has_default(value) {
                rules.defaults.insert(name.clone());
            }
        }
        for (source, value) in self.members(self.get("patternProperties"))? {
            let entry = (self.pattern(source, value)?, self.schema(value)?);
            rules.pattern_properties.push(entry);
        }
        rules.additional_properties = self.optional(self.get("additionalProperties"))?;
        rules.property_names = self.optional(self.since(Draft::V6, "propertyNames"))?;
        if let Some(value) = self.get("required") {
            rules.required = self.names(value)?;
        }
        Ok(())
    }

    fn has_default(&self, property: &'a Value) -> bool {
        let target = || {
            let resource = self
                .documents
                .place(property, self.current.resource)
                .resource;
            let reference = member(property, "$ref")?.to_text()?;
            self.documents.resolve(resource, &reference).ok()
        };
        let default = member(property, "default");
        default
            .or_else(|| member(target()?.value, "default"))
            .is_some()
    }

    fn dependencies(&mut self, rules: &mut Rules) -> Result<(), Error> {
        for keyword in [
            self.get("dependencies"),
            self.since(Draft::V2019, "dependentRequired"),
            self.since(Draft::V2019, "dependentSchemas"),
        ] {
            for (name, value) in self.members(keyword)? {
                if let Value::Array(_) = value {
                    let names = rules.dependent_required.entry(name.clone()).or_default();
                    names.extend(self.names(value)?);
                } else {
                    let id = self.schema(value)?;
                    rules.dependent_schemas.insert(name.clone(), id);
                }
            }
        }
        Ok(())
    }

    fn types(&self, value: &Value) -> Result<Types, Error> {
        let names = match value {
            Value::Array(names) if !names.is_empty() => names,
            name => std::slice::from_ref(name),
        };
        names.iter().try_fold(Types::NONE, |types, name| {
            let expected = "object, array, string, number, integer, boolean or null";
            let named = name.to_text().and_then(|it| Types::named(&it));
            Ok(types.or(named.ok_or_else(|| self.expected(expected, name))?))
        })
    }

    /// Draft 4 has a boolean for `exclusive`, and later drafts have a number. Any draft takes both.
    fn bound(&self, plain: &str, exclusive: &str, side: Ordering) -> Result<Option<Bound>, Error> {
        let bound = |value: Option<&Value>, exclusive| {
            let limit = value.map(|it| Number::of(it).ok_or_else(|| self.expected("a number", it)));
            Ok(limit.transpose()?.map(|limit| Bound {
                limit,
                exclusive,
                side,
            }))
        };
        match self.get(exclusive) {
            Some(Value::Bool(exclusive)) => bound(self.get(plain), *exclusive),
            other => Ok(
                match (bound(self.get(plain), false)?, bound(other, true)?) {
                    (Some(a), Some(b)) if a.covers(b) => Some(b),
                    (a, b) => a.or(b),
                },
            ),
        }
    }

    fn count(&self, min: &str, max: &str) -> Result<Count, Error> {
        Ok(Count {
            min: self.size(self.get(min))?.unwrap_or(0),
            max: self.size(self.get(max))?,
        })
    }

    fn size(&self, value: Option<&Value>) -> Result<Option<usize>, Error> {
        match value {
            None => Ok(None),
            Some(Value::Int(it @ 0..)) => Ok(Some(usize::try_from(*it).unwrap_or(usize::MAX))),
            Some(other) => Err(self.expected("an integer of at least 0", other)),
        }
    }

    fn pattern(&mut self, source: &'a str, at: &Value) -> Result<usize, Error> {
        if let Some(index) = self.pattern_ids.get(source) {
            return Ok(*index);
        }
        let pattern = self.patterns.compile(source).map_err(|why| {
            let message = format!("invalid regular expression: {why}");
            self.documents.error(at, &message)
        })?;
        self.pattern_ids.insert(source, self.graph.patterns.len());
        self.graph.patterns.push(pattern);
        Ok(self.graph.patterns.len() - 1)
    }

    fn names(&self, value: &'a Value) -> Result<BTreeSet<String>, Error> {
        let names = self.array(value)?.iter();
        names.map(|it| self.string(it).map(String::from)).collect()
    }

    fn string(&self, value: &'a Value) -> Result<&'a str, Error> {
        match value {
            Value::String(text) => Ok(text),
            _ => Err(self.expected("a string", value)),
        }
    }

    fn array(&self, value: &'a Value) -> Result<&'a [Value], Error> {
        match value {
            Value::Array(items) => Ok(items),
            _ => Err(self.expected("an array", value)),
        }
    }

    fn members(&self, value: Option<&'a Value>) -> Result<&'a [(String, Value)], Error> {
        match value {
            None => Ok(&[]),
            Some(Value::Object(members)) => Ok(members),
            Some(other) => Err(self.expected("an object", other)),
        }
    }

    fn expected(&self, what: &str, found: &Value) -> Error {
        let message = format!("expected {what}, found {}", found.describe());
        self.documents.error(found, &message)
    }

    fn get(&self, keyword: &str) -> Option<&'a Value> {
        member(self.current.value, keyword)
    }

    /// A keyword that means nothing before `draft`.
    fn since(&self, draft: Draft, keyword: &str) -> Option<&'a Value> {
        let known = self.documents.draft(self.current) >= draft;
        self.get(keyword).filter(|_| known)
    }

    fn schemas(&mut self, value: &'a Value) -> Result<Vec<Id>, Error> {
        self.array(value)?
            .iter()
            .map(|it| self.schema(it))
            .collect()
    }

    fn optional(&mut self, value: Option<&'a Value>) -> Result<Option<Id>, Error> {
        value.map(|it| self.schema(it)).transpose()
    }

    fn schema(&mut self, value: &'a Value) -> Result<Id, Error> {
        self.enqueue(self.documents.place(value, self.current.resource))
    }

    fn enqueue(&mut self, place: Place<'a>) -> Result<Id, Error> {
        match place.value {
            Value::Bool(true) => return Ok(ANYTHING),
            Value::Bool(false) => return Ok(NOTHING),
            Value::Object(_) => {}
            other => return Err(self.expected("a schema (an object or a boolean)", other)),
        }
        if let Some(id) = self.ids.get(&ptr::from_ref(place.value)) {
            return Ok(*id);
        }
        let id = self.push(Node::Constant(true));
        (self.origins[id], self.graph.resources[id]) = (place.value, place.resource);
        self.ids.insert(place.value, id);
        self.queue.push((id, place));
        Ok(id)
    }

    fn push(&mut self, node: Node) -> Id {
        self.graph.nodes.push(node);
        self.graph.resources.push(self.current.resource);
        self.origins.push(self.current.value);
        self.graph.nodes.len() - 1
    }
}

/// A node that applies itself to the same value again, so that validation would never end.
fn cycle(graph: &Graph) -> Option<Id> {
    let mut entered = vec![false; graph.nodes.len()];
    let mut finished = entered.clone();
    let mut stack: Vec<_> = (0..graph.nodes.len()).rev().map(|it| (it, false)).collect();
    while let Some((id, leaving)) = stack.pop() {
        if leaving || finished[id] {
            finished[id] = true;
        } else if std::mem::replace(&mut entered[id], true) {
            return Some(id);
        } else {
            stack.push((id, true));
            // The target of a dynamic reference depends on the value's path.
            if !matches!(graph.nodes[id], Node::Ref(_, Some(_))) {
                stack.extend(graph.nodes[id].in_place().into_iter().map(|it| (it, false)));
            }
        }
    }
    None
}
