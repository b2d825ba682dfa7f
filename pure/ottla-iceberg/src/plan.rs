//! The leaves and levels for one schema of records, in one schema of the table.
//!
//! Each value has a definition level, which counts the optional and repeated fields above it that are present. Its repetition level is
//! the depth of the list in which it begins a new element, or 0 if it begins a row. A null or an empty list adds levels to each leaf below it.

use std::ops::Range;

use crate::declared::member_path;
use crate::fields::{FieldType, ValueField, ValueFields};
use crate::schema::{Column, ColumnType, KAFKA_LEAVES, Primitive, TableSchema};

pub(crate) struct ShreddingPlan {
    pub(crate) root: PlanNode,
    pub(crate) is_record: bool,
}

pub(crate) struct PlanNode {
    pub(crate) kind: NodeKind,
    pub(crate) leaves: Range<usize>,
    /// The definition level of a value that is not null.
    pub(crate) definition: i16,
    /// The number of lists and maps above it.
    pub(crate) depth: i16,
    /// The field, as a declaration of columns writes it.
    pub(crate) path: String,
}

pub(crate) enum NodeKind {
    Primitive(Primitive),
    EpochMillis,
    Json,
    Struct(StructPlan),
    List(Box<PlanNode>),
    /// The first leaf has the keys.
    Map(Box<PlanNode>),
}

pub(crate) struct StructPlan {
    /// In the order of the schema.
    pub(crate) members: Vec<(String, PlanNode)>,
    /// The indexes of the members, by the lengths of their names and then by the names.
    by_name: Vec<usize>,
    /// These belong to fields of other schemas.
    pub(crate) other_leaves: Vec<usize>,
}

/// The place of a node.
struct NodePlace {
    first_leaf: usize,
    definition: i16,
    depth: i16,
    path: String,
}

impl ShreddingPlan {
    /// The fields must have been placed in this schema.
    pub(crate) fn new(value: &ValueFields, schema: &TableSchema) -> ShreddingPlan {
        let place = NodePlace { first_leaf: 0, definition: 0, depth: 0, path: String::new() };
        let root = PlanNode {
            kind: NodeKind::Struct(StructPlan::new(&value.fields, &schema.fields, &place)),
            leaves: KAFKA_LEAVES..schema.first_leaf(schema.fields.len()),
            definition: 0,
            depth: 0,
            path: place.path,
        };
        ShreddingPlan { root, is_record: value.is_record }
    }
}

impl PlanNode {
    fn new(field: &FieldType, column: &ColumnType, place: NodePlace) -> PlanNode {
        let NodePlace { first_leaf, definition, depth, .. } = place;
        let repeated = |field, column, first_leaf, mark: &str| {
            let path = format!("{}{mark}", place.path);
            let inner =
                NodePlace { first_leaf, definition: definition + 2, depth: depth + 1, path };
            Box::new(PlanNode::new(field, column, inner))
        };
        let kind = match (field, column) {
            (FieldType::Json, _) => NodeKind::Json,
            (FieldType::EpochMillis, _) => NodeKind::EpochMillis,
            (FieldType::Primitive(_) | FieldType::TimeOfDay, ColumnType::Primitive(of)) => {
                NodeKind::Primitive(*of)
            }
            (FieldType::Struct(fields), ColumnType::Struct { fields: columns }) => {
                NodeKind::Struct(StructPlan::new(fields, columns, &place))
            }
            (FieldType::List(field), ColumnType::List { element, .. }) => {
                NodeKind::List(repeated(field, element, first_leaf, "[]"))
            }
            (FieldType::Map(field), ColumnType::Map { value, .. }) => {
                NodeKind::Map(repeated(field, value, first_leaf + 1, "{}"))
            }
            _ => unreachable!("a field is mapped to a column of its type"),
        };
        let leaves = first_leaf..first_leaf + column.leaf_count();
        PlanNode { kind, leaves, definition, depth, path: place.path }
    }

    /// The nodes at or below this one that have one leaf.
    pub(crate) fn scalars(&self) -> Vec<&PlanNode> {
        match &self.kind {
            NodeKind::Struct(plan) => {
                plan.members.iter().flat_map(|(_, member)| member.scalars()).collect()
            }
            NodeKind::List(inner) | NodeKind::Map(inner) => inner.scalars(),
            NodeKind::Primitive(_) | NodeKind::EpochMillis | NodeKind::Json => vec![self],
        }
    }
}

impl StructPlan {
    fn new(fields: &[ValueField], columns: &[Column], outer: &NodePlace) -> StructPlan {
        let mut end = outer.first_leaf;
        let mut unused = Vec::from_iter(columns.iter().map(|column| {
            let start = end;
            end += column.of.leaf_count();
            start..end
        }));
        let members = Vec::from_iter(fields.iter().map(|field| {
            let place = NodePlace {
                first_leaf: std::mem::take(&mut unused[field.column]).start,
                definition: outer.definition + 1,
                depth: outer.depth,
                path: member_path(&outer.path, &field.name),
            };
            (field.name.clone(), PlanNode::new(&field.of, &columns[field.column].of, place))
        }));
        let mut by_name = Vec::from_iter(0..members.len());
        by_name.sort_unstable_by_key(|index| name_order(members[*index].0.as_bytes()));
        let other_leaves = unused.into_iter().flatten().filter(|leaf| *leaf >= KAFKA_LEAVES);
        StructPlan { members, by_name, other_leaves: other_leaves.collect() }
    }

    /// The index of the member with this name.
    #[inline]
    pub(crate) fn find(&self, name: &[u8]) -> Option<usize> {
        let order = |index: &usize| name_order(self.members[*index].0.as_bytes());
        let at = self.by_name.binary_search_by_key(&name_order(name), order).ok()?;
        Some(self.by_name[at])
    }
}

/// Most names differ in their lengths, which are faster to compare.
#[inline]
fn name_order(name: &[u8]) -> (usize, &[u8]) {
    (name.len(), name)
}
