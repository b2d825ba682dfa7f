//! The subschemas that a JSON Schema reaches, as a table in which every reference is resolved.
//!
//! A subschema applies "in place" if it describes the same value as its parent, as with `$ref` or `allOf`, and not a member or an
//! item of that value.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use referencing::{Draft, Registry, Retrieve, Uri, uri};
use serde_json::Value;

use super::keywords::{IN_PLACE, Subschema, SubschemaKey, reference_of};
use crate::error::SchemaError;
use crate::limits::{
    MAX_IN_PLACE_DEPTH, MAX_SCHEMA_BYTES_WITH_REFERENCES, MAX_SPELLED_OUT_BYTES, MAX_SUBSCHEMAS,
};

/// The table of subschemas. Its first node is the root schema.
pub(super) struct SchemaGraph {
    pub(super) nodes: Vec<Subschema>,
}

impl SchemaGraph {
    pub(super) fn build(
        mut root: Value,
        mut references: Vec<(String, Value)>,
    ) -> Result<Self, SchemaError> {
        let imported = references.iter().map(|(name, document)| path_bytes(document, name.len()));
        if imported.fold(path_bytes(&root, 0), usize::saturating_add) > MAX_SPELLED_OUT_BYTES {
            return Err(SchemaError::new(format_args!(
                "the paths to all values take over {MAX_SPELLED_OUT_BYTES} bytes: shorten the \
                 longest names and $id"
            )));
        }
        let draft = settle_draft(&mut root).unwrap_or(Draft::Draft7);
        references.iter_mut().for_each(|(_, document)| _ = settle_draft(document));
        let references = Arc::new(references);
        let base = uri::from_str(BASE).map_err(SchemaError::new)?;
        let named = references.iter().filter_map(|(name, document)| {
            Some((uri::resolve_against(&base.borrow(), name).ok()?, document))
        });
        let documents = named
            .map(|(uri, document)| (uri.as_str().to_owned(), document))
            .chain([(BASE.to_owned(), &root)]);
        let by_name =
            ReferencesByName { references: references.clone(), bytes: AtomicUsize::new(0) };
        let registry = Registry::new()
            .draft(draft)
            .retriever(by_name)
            .extend(documents)
            .and_then(|builder| builder.prepare());
        let graph = Self::reach(&registry.map_err(unresolved)?, base, draft)?;
        graph.check_in_place()?;
        Ok(graph)
    }

    fn reach(
        registry: &Registry<'_>,
        base: Uri<String>,
        draft: Draft,
    ) -> Result<Self, SchemaError> {
        let (root, resolver, _) =
            registry.resolver(base).lookup("").map_err(unresolved)?.into_inner();
        let resolver =
            resolver.in_subresource(draft.create_resource_ref(root)).map_err(unresolved)?;
        let mut positions = BTreeMap::from([(std::ptr::from_ref(root), 0)]);
        let mut pending = VecDeque::from([(root, resolver, draft)]);
        let mut nodes = Vec::new();
        while let Some((value, resolver, draft)) = pending.pop_front() {
            let Subschema { checks, has_default, has_format, time, below } =
                Subschema::read(value, draft)?;
            let mut children = Vec::new();
            for (keyword, key, child) in below.into_iter().flat_map(|(keyword, all)| {
                all.into_iter().map(move |(key, child)| (keyword, key, child))
            }) {
                let inner = resolver
                    .in_subresource(draft.create_resource_ref(child))
                    .map_err(unresolved)?;
                children.push((keyword, key, (child, inner, draft)));
            }
            if let Some(reference) = reference_of(value) {
                let reference = reference
                    .as_str()
                    .ok_or_else(|| SchemaError::new("\"$ref\" must be a string"))?;
                children.push((
                    "$ref",
                    SubschemaKey::Only,
                    resolver.lookup(reference).map_err(unresolved)?.into_inner(),
                ));
            }
            let mut node =
                Subschema { checks, has_default, has_format, time, below: BTreeMap::new() };
            for (keyword, key, child) in children {
                let next = positions.len();
                let position = *positions.entry(std::ptr::from_ref(child.0)).or_insert(next);
                pending.extend((position == next).then_some(child));
                node.put(keyword, key, position);
            }
            if positions.len() > MAX_SUBSCHEMAS {
                return Err(SchemaError::new(format_args!(
                    "the schema has more than {MAX_SUBSCHEMAS} subschemas"
                )));
            }
            nodes.push(node);
        }
        Ok(Self { nodes })
    }

    /// Limits subschemas that apply to the same value (`$ref`, `allOf` and the like). They could loop, or double at each level,
    /// without consuming any of the payload.
    fn check_in_place(&self) -> Result<(), SchemaError> {
        let mut known = vec![None; self.nodes.len()];
        let mut unevaluated = 0;
        for (at, node) in self.nodes.iter().enumerate() {
            let (_, size) = self.in_place_extent(at, 0, &mut known)?;
            // Each `unevaluated…` keyword needs all in-place subschemas once more, so they count against the limit again.
            if node.only("unevaluatedProperties").or(node.only("unevaluatedItems")).is_some() {
                unevaluated += size;
            }
            if size.max(unevaluated) > MAX_SUBSCHEMAS {
                return Err(SchemaError::new(format_args!(
                    "references expand to more than {MAX_SUBSCHEMAS} subschemas"
                )));
            }
        }
        Ok(())
    }

    /// Returns the height and the node count of the tree of subschemas that apply to the same value as the node `at`.
    fn in_place_extent(
        &self,
        at: usize,
        depth: usize,
        known: &mut [Option<(usize, usize)>],
    ) -> Result<(usize, usize), SchemaError> {
        if depth + known[at].map_or(0, |(height, _)| height) > MAX_IN_PLACE_DEPTH {
            let problem = format_args!(
                "$ref, allOf, anyOf, oneOf or not form a loop, or nest deeper than {MAX_IN_PLACE_DEPTH} levels"
            );
            return Err(SchemaError::new(problem));
        }
        if let Some(extent) = known[at] {
            return Ok(extent);
        }
        let mut height = 0;
        let mut size = 1_usize;
        for child in IN_PLACE.iter().flat_map(|keyword| self.nodes[at].all(keyword)) {
            let below = self.in_place_extent(child, depth + 1, known)?;
            (height, size) = (height.max(below.0 + 1), size.saturating_add(below.1));
        }
        Ok(*known[at].insert((height, size)))
    }
}

/// The base URI of a schema without an `$id`. Nothing is ever fetched from it.
const BASE: &str = "https://schema.invalid/-";

/// Returns the total length of the JSON pointers of a value and of all values in it. The `referencing` library keeps such a pointer
/// for each keyword.
fn path_bytes(value: &Value, own: usize) -> usize {
    match value {
        Value::Array(items) => {
            items.iter().map(|item| path_bytes(item, own + 1)).fold(own, usize::saturating_add)
        }
        Value::Object(members) => {
            let ids = ["$id", "id"].into_iter().filter_map(|key| members.get(key)?.as_str());
            let own = own + ids.map(str::len).sum::<usize>();
            let below = members.iter().map(|(key, value)| path_bytes(value, own + 1 + key.len()));
            below.fold(own, usize::saturating_add)
        }
        _ => own,
    }
}

/// Spells `$schema` as the library knows it, or removes an unknown one, which the library would try to fetch.
fn settle_draft(document: &mut Value) -> Option<Draft> {
    let members = document.as_object_mut()?;
    let given = members.remove("$schema")?;
    let (_, uri) = [
        ("draft-04", "http://json-schema.org/draft-04/schema#"),
        ("draft-06", "http://json-schema.org/draft-06/schema#"),
        ("draft-07", "http://json-schema.org/draft-07/schema#"),
        ("2019-09", "https://json-schema.org/draft/2019-09/schema"),
        ("2020-12", "https://json-schema.org/draft/2020-12/schema"),
    ]
    .into_iter()
    .find(|(mark, _)| given.as_str().is_some_and(|given| given.contains(mark)))?;
    members.insert("$schema".to_owned(), uri.into());
    Some(Draft::from_schema_uri(uri))
}

fn unresolved(error: referencing::Error) -> SchemaError {
    match error {
        referencing::Error::Unretrievable { uri, .. } => {
            let name = uri.trim_start_matches(BASE.trim_end_matches('-'));
            SchemaError::new(format_args!(
                "the $ref {name:?} is unknown: add a reference with that name; Ottla fetches nothing"
            ))
        }
        other => SchemaError::new(other),
    }
}

/// Finds a reference whose name is the end of a URI, as it is after `$ref` was resolved against an `$id`.
struct ReferencesByName {
    references: Arc<Vec<(String, Value)>>,
    /// The total size of the referenced documents returned so far. It is counted because one document can be reached under any
    /// number of URIs.
    bytes: AtomicUsize,
}

impl Retrieve for ReferencesByName {
    fn retrieve(
        &self,
        uri: &Uri<String>,
    ) -> Result<Value, Box<dyn std::error::Error + Send + Sync>> {
        let ends_in = |name: &str| {
            uri.as_str()
                .strip_suffix(name.trim_start_matches(['.', '/']))
                .is_some_and(|rest| rest.ends_with('/'))
        };
        let found = self
            .references
            .iter()
            .filter(|(name, _)| ends_in(name))
            .max_by_key(|(name, _)| name.len());
        let (_, document) = found.ok_or("no reference has this name")?;
        if self.bytes.fetch_add(document.to_string().len() + 8192, Ordering::Relaxed)
            > MAX_SCHEMA_BYTES_WITH_REFERENCES
        {
            return Err("the references are too large".into());
        }
        Ok(document.clone())
    }
}
