//! Masks the fields of a value of Avro or Protobuf, while its schema walks over it.

use ottla_schema::{
    JsonStyle, JsonVisitor, PayloadError, ScalarValue, SchemaFormat, ValueStep, ValueVisitor,
};

use super::{MaskKind, MaskNode, MaskTree};

/// Passes on the steps of all other fields, and one step with a text for a hashed field.
pub(crate) struct MaskingVisitor<'a, V> {
    inner: &'a mut V,
    tree: &'a MaskTree,
    format: SchemaFormat,
    payload_bytes: usize,
    /// The masks within each open object or list, and whether it is a list.
    open: Vec<(ValueMasks<'a>, bool)>,
    /// The masks within the next value.
    next: ValueMasks<'a>,
    hidden: Option<HiddenValue>,
}

/// A path may leave out the name of a union's branch, or have it as the table shows it. These are the masks of each way.
type ValueMasks<'a> = [Option<&'a MaskNode>; 2];

/// A masked value that has begun.
struct HiddenValue {
    depth: usize,
    /// Collects a value that is hashed.
    json: Option<JsonVisitor>,
}

impl<'a, V: ValueVisitor> MaskingVisitor<'a, V> {
    pub(crate) fn new(
        inner: &'a mut V,
        tree: &'a MaskTree,
        format: SchemaFormat,
        payload_bytes: usize,
    ) -> Self {
        let next = [Some(&tree.value), None];
        MaskingVisitor { inner, tree, format, payload_bytes, open: Vec::new(), next, hidden: None }
    }

    fn hide(&mut self, mut hidden: HiddenValue, step: ValueStep<'_>) -> Result<(), PayloadError> {
        match step {
            ValueStep::BeginObject | ValueStep::BeginList | ValueStep::BeginBranch { .. } => {
                hidden.depth += 1
            }
            ValueStep::EndObject | ValueStep::EndList | ValueStep::EndBranch { .. } => {
                hidden.depth -= 1
            }
            ValueStep::Scalar(_) | ValueStep::Member { .. } => {}
        }
        // A value has the same hash whether or not it is a branch of a union.
        let is_branch = matches!(step, ValueStep::BeginBranch { .. } | ValueStep::EndBranch { .. });
        if let Some(json) = &mut hidden.json
            && !is_branch
        {
            json.visit(step)?;
        }
        if hidden.depth > 0 {
            self.hidden = Some(hidden);
            return Ok(());
        }
        let Some(json) = hidden.json else { return Ok(()) };
        let hash = self.tree.hash_json(&json.json.text);
        self.inner
            .visit(ValueStep::Scalar(hash.as_deref().map_or(ScalarValue::Null, ScalarValue::Text)))
    }

    fn end_value(&mut self) {
        if let Some((node, true)) = self.open.last() {
            self.next = *node;
        }
    }
}

impl<V: ValueVisitor> ValueVisitor for MaskingVisitor<'_, V> {
    fn visit(&mut self, step: ValueStep<'_>) -> Result<(), PayloadError> {
        if let Some(hidden) = self.hidden.take() {
            return self.hide(hidden, step);
        }
        match step {
            ValueStep::BeginObject => self.open.push((self.next, false)),
            ValueStep::BeginList => self.open.push((self.next, true)),
            ValueStep::EndObject | ValueStep::EndList => {
                self.open.pop();
                self.end_value();
            }
            ValueStep::Member { name, .. } => {
                let outer = self.open.last().map_or([None; 2], |(nodes, _)| *nodes);
                self.next = outer.map(|node| node?.member(name));
                match self.next.iter().flatten().filter_map(|node| node.kind).max() {
                    Some(MaskKind::Omit) => {
                        self.hidden = Some(HiddenValue { depth: 0, json: None });
                        return Ok(());
                    }
                    Some(MaskKind::Hash) => {
                        let json =
                            JsonVisitor::new(self.format, JsonStyle::Plain, self.payload_bytes);
                        self.hidden = Some(HiddenValue { depth: 0, json: Some(json) });
                    }
                    None => {}
                }
            }
            ValueStep::Scalar(ScalarValue::Text(text)) => {
                if let Some(node) = self.next[0].or(self.next[1])
                    && let Some(masked) =
                        self.tree.mask_text(node, text).map_err(PayloadError::new)?
                {
                    return self.inner.visit(ValueStep::Scalar(ScalarValue::Text(&masked)));
                }
            }
            ValueStep::BeginBranch { label, is_optional: false } => {
                self.next[1] = self.next[0].and_then(|node| node.member(label)).or(self.next[1]);
            }
            ValueStep::Scalar(_) | ValueStep::BeginBranch { .. } | ValueStep::EndBranch { .. } => {}
        }
        self.inner.visit(step)
    }
}
