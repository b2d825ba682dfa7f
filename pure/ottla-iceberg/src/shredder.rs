//! Splits a value of Avro or Protobuf into Parquet's columns, while its schema walks over it.

use ottla_schema::calendar::TimeKind;
use ottla_schema::{
    JsonStyle, JsonVisitor, ParsedSchema, PayloadError, ScalarValue, SchemaFormat, ValueStep,
    ValueVisitor,
};

use crate::leaf::{LeafBuffer, NULLS_MAX};
use crate::masks::{MaskTree, MaskingVisitor};
use crate::plan::{NodeKind, PlanNode, ShreddingPlan, StructPlan};
use crate::schema::{DECIMAL_DIGITS, Primitive};

impl ShreddingPlan {
    /// Adds one row to each leaf after Kafka's own. After an error, the leaves may have a part of it.
    pub(crate) fn shred(
        &self,
        schema: &ParsedSchema,
        path: &[i32],
        payload: &[u8],
        masks: &MaskTree,
        leaves: &mut [LeafBuffer],
    ) -> Result<(), PayloadError> {
        let mut shredder = Shredder {
            leaves,
            format: schema.format(),
            payload_bytes: payload.len(),
            open: Vec::new(),
            next: Some((&self.root, 0)),
            json: None,
            nulls: 0,
        };
        let walk = |shredder: &mut Shredder<'_>| {
            if masks.value.is_empty() {
                return schema.walk(path, payload, shredder);
            }
            let mut masking = MaskingVisitor::new(shredder, masks, schema.format(), payload.len());
            schema.walk(path, payload, &mut masking)
        };
        if self.is_record {
            return walk(&mut shredder);
        }
        shredder.visit(ValueStep::BeginObject)?;
        shredder.member("value")?;
        walk(&mut shredder)?;
        shredder.visit(ValueStep::EndObject)
    }
}

struct Shredder<'a> {
    leaves: &'a mut [LeafBuffer],
    format: SchemaFormat,
    payload_bytes: usize,
    open: Vec<OpenValue<'a>>,
    /// The node and the repetition level of the next value, unless that is an element of a list.
    next: Option<(&'a PlanNode, i16)>,
    json: Option<OpenJson>,
    nulls: usize,
}

/// A struct, a list or a map that has begun.
struct OpenValue<'a> {
    node: &'a PlanNode,
    repetition: i16,
    /// The number of its members or elements so far.
    count: usize,
}

struct OpenJson {
    visitor: JsonVisitor,
    leaf: usize,
    repetition: i16,
    depth: usize,
}

// The paths for a member and a scalar are inlined into the decoder, so that no step has to be built in memory.
impl ValueVisitor for Shredder<'_> {
    #[inline(always)]
    fn visit(&mut self, step: ValueStep<'_>) -> Result<(), PayloadError> {
        match step {
            ValueStep::BeginBranch { is_optional: true, .. }
            | ValueStep::EndBranch { is_optional: true } => Ok(()),
            _ if self.json.is_some() => self.add_to_json(step),
            ValueStep::Member { name, .. } => self.member(name),
            ValueStep::EndObject | ValueStep::EndList => self.end(),
            ValueStep::Scalar(value) => self.scalar(value),
            _ => self.next_node().and_then(|(node, repetition)| self.begin(node, repetition, step)),
        }
    }
}

impl<'a> Shredder<'a> {
    #[inline(always)]
    fn next_node(&mut self) -> Result<(&'a PlanNode, i16), PayloadError> {
        self.next.take().or_else(|| self.open.last_mut()?.next_element()).ok_or_else(misfit)
    }

    #[inline(always)]
    fn scalar(&mut self, value: ScalarValue<'_>) -> Result<(), PayloadError> {
        let (node, repetition) = self.next_node()?;
        match (&node.kind, value) {
            (_, ScalarValue::Null) => {
                self.add_nulls(node.leaves.clone(), (node.definition - 1).max(0), repetition)
            }
            (NodeKind::Primitive(of), _) => {
                add_scalar(&mut self.leaves[node.leaves.start], *of, value, repetition)
                    .ok_or_else(misfit)
            }
            _ => self.begin(node, repetition, ValueStep::Scalar(value)),
        }
    }

    fn begin(
        &mut self,
        node: &'a PlanNode,
        repetition: i16,
        step: ValueStep<'_>,
    ) -> Result<(), PayloadError> {
        match (&node.kind, step) {
            (NodeKind::Json, _) => {
                let visitor = JsonVisitor::new(self.format, JsonStyle::Plain, self.payload_bytes);
                self.json =
                    Some(OpenJson { visitor, leaf: node.leaves.start, repetition, depth: 0 });
                self.add_to_json(step)
            }
            (NodeKind::Struct(_) | NodeKind::Map(_), ValueStep::BeginObject)
            | (NodeKind::List(_), ValueStep::BeginList) => {
                self.open.push(OpenValue { node, repetition, count: 0 });
                Ok(())
            }
            _ => Err(misfit()),
        }
    }

    /// Avro has all members in the order of the schema, so their names need no comparison.
    #[inline(always)]
    fn member(&mut self, name: &str) -> Result<(), PayloadError> {
        if self.format == SchemaFormat::Avro
            && let Some(open) = self.open.last_mut()
            && let NodeKind::Struct(StructPlan { members, .. }) = &open.node.kind
            && let Some((_, member)) = members.get(open.count)
        {
            open.count += 1;
            self.next = Some((member, open.repetition));
            return Ok(());
        }
        self.named_member(name)
    }

    /// Takes the key of a map, or a field of Protobuf, which leaves out the fields that are not set.
    fn named_member(&mut self, name: &str) -> Result<(), PayloadError> {
        let open = self.open.last_mut().ok_or_else(misfit)?;
        let OpenValue { node, repetition, count } = *open;
        let NodeKind::Struct(StructPlan { members, .. }) = &node.kind else {
            let (_, repetition) = self.next.insert(open.next_element().ok_or_else(misfit)?);
            self.leaves[node.leaves.start].push_bytes(name.as_bytes(), *repetition);
            return Ok(());
        };
        let rest = &members[count..];
        let skipped = rest
            .iter()
            .position(|(own, _)| own == name)
            .ok_or_else(|| PayloadError::new(format_args!("{name} has no column")))?;
        open.count += skipped + 1;
        self.next = Some((&rest[skipped].1, repetition));
        rest[..skipped].iter().try_for_each(|(_, member)| {
            self.add_nulls(member.leaves.clone(), node.definition, repetition)
        })
    }

    fn end(&mut self) -> Result<(), PayloadError> {
        let OpenValue { node, repetition, count } = self.open.pop().ok_or_else(misfit)?;
        match &node.kind {
            NodeKind::Struct(StructPlan { members, other_leaves, .. }) => {
                let unset = members[count..].iter().flat_map(|(_, member)| member.leaves.clone());
                self.add_nulls(
                    unset.chain(other_leaves.iter().copied()),
                    node.definition,
                    repetition,
                )
            }
            _ if count == 0 => self.add_nulls(node.leaves.clone(), node.definition, repetition),
            // Some engines would fail every query of the column.
            NodeKind::Map(_)
                if count > 1 && self.leaves[node.leaves.start].has_duplicate(count) =>
            {
                Err(PayloadError::new("the map has a key twice"))
            }
            _ => Ok(()),
        }
    }

    fn add_nulls(
        &mut self,
        leaves: impl Iterator<Item = usize>,
        definition: i16,
        repetition: i16,
    ) -> Result<(), PayloadError> {
        for leaf in leaves {
            self.leaves[leaf].push_levels(definition, repetition);
            self.nulls += 1;
        }
        if self.nulls > NULLS_MAX {
            return Err(PayloadError::new(format_args!(
                "the row would have more than {NULLS_MAX} nulls"
            )));
        }
        Ok(())
    }

    fn add_to_json(&mut self, step: ValueStep<'_>) -> Result<(), PayloadError> {
        let json = self.json.as_mut().ok_or_else(misfit)?;
        json.visitor.visit(step)?;
        match step {
            ValueStep::BeginObject | ValueStep::BeginList | ValueStep::BeginBranch { .. } => {
                json.depth += 1
            }
            ValueStep::EndObject | ValueStep::EndList | ValueStep::EndBranch { .. } => {
                json.depth -= 1
            }
            ValueStep::Scalar(_) | ValueStep::Member { .. } => {}
        }
        if let Some(done) = self.json.take_if(|json| json.depth == 0) {
            self.leaves[done.leaf].push_bytes(done.visitor.json.text.as_bytes(), done.repetition);
        }
        Ok(())
    }
}

impl<'a> OpenValue<'a> {
    fn next_element(&mut self) -> Option<(&'a PlanNode, i16)> {
        let (NodeKind::List(element) | NodeKind::Map(element)) = &self.node.kind else {
            return None;
        };
        self.count += 1;
        Some((element, if self.count == 1 { self.repetition } else { element.depth }))
    }
}

/// `None` if the value does not fit.
#[inline(always)]
fn add_scalar(
    leaf: &mut LeafBuffer,
    of: Primitive,
    value: ScalarValue<'_>,
    repetition: i16,
) -> Option<()> {
    match (of, value) {
        (Primitive::String, ScalarValue::Text(text) | ScalarValue::Symbol(text)) => {
            leaf.push_bytes(text.as_bytes(), repetition)
        }
        // These are an enum's number without a symbol, and a decimal with too many digits.
        (Primitive::String, ScalarValue::Int(_) | ScalarValue::Decimal { .. }) => {
            leaf.push_bytes(digits(value)?.as_bytes(), repetition)
        }
        (Primitive::String, ScalarValue::Time { count, unit_nanos, .. }) => {
            let text = TimeKind::TimeOfDay.text(count.checked_mul(unit_nanos.into())?)?;
            leaf.push_bytes(text.as_bytes(), repetition)
        }
        (Primitive::Binary, ScalarValue::Bytes(bytes)) => leaf.push_bytes(bytes, repetition),
        (Primitive::Decimal { .. }, _) => {
            leaf.push_bytes(&unscaled(value)?.to_be_bytes(), repetition)
        }
        _ => leaf.push_number(number(of, value)?, repetition),
    }
    Some(())
}

#[inline(always)]
fn number(of: Primitive, value: ScalarValue<'_>) -> Option<i64> {
    const MICROS_PER_DAY: i64 = 86_400_000_000;
    let micros = |count: i128, unit_nanos: i64| match unit_nanos {
        1 => i64::try_from(count.div_euclid(1000)).ok(),
        _ => i64::try_from(count).ok()?.checked_mul(unit_nanos / 1000),
    };
    match (of, value) {
        (Primitive::Boolean, ScalarValue::Boolean(value)) => Some(value.into()),
        (Primitive::Long, ScalarValue::Int(number)) => Some(number),
        (Primitive::Long, ScalarValue::Long(number)) => number.try_into().ok(),
        (Primitive::Float, ScalarValue::Float(number)) => Some(number.to_bits().into()),
        (Primitive::Double, ScalarValue::Double(number)) => Some(number.to_bits().cast_signed()),
        (Primitive::Double, ScalarValue::Float(number)) => {
            Some(f64::from(number).to_bits().cast_signed())
        }
        (Primitive::Date, ScalarValue::Time { count, .. }) => {
            i32::try_from(count).ok().map(i64::from)
        }
        (Primitive::Time, ScalarValue::Time { count, unit_nanos, .. }) => {
            micros(count, unit_nanos).filter(|micros| (0..MICROS_PER_DAY).contains(micros))
        }
        (
            Primitive::Timestamp | Primitive::Timestamptz,
            ScalarValue::Time { count, unit_nanos, .. },
        ) => micros(count, unit_nanos).filter(|micros| *micros >= TIMESTAMP_MICROS_MIN),
        _ => None,
    }
}

fn digits(value: ScalarValue<'_>) -> Option<String> {
    let mut visitor = JsonVisitor::new(SchemaFormat::Avro, JsonStyle::Plain, 0);
    visitor.visit(ValueStep::Scalar(value)).ok()?;
    Some(visitor.json.text.trim_matches('"').to_owned())
}

fn unscaled(value: ScalarValue<'_>) -> Option<i128> {
    const END: u128 = 10_u128.pow(DECIMAL_DIGITS as u32);
    let number = match value {
        ScalarValue::Long(number) | ScalarValue::Duration { nanos: number } => number,
        ScalarValue::Decimal { unscaled, .. } => {
            let sign = -i128::from(unscaled.first().is_some_and(|byte| *byte >= 0x80));
            unscaled
                .iter()
                .try_fold(sign, |high, byte| Some(high.checked_mul(256)? | i128::from(*byte)))?
        }
        _ => return None,
    };
    (number.unsigned_abs() < END).then_some(number)
}

#[cold]
fn misfit() -> PayloadError {
    PayloadError::new("the value is outside the range of its column's type")
}

/// DuckDB cannot show an earlier time, and fails the query.
const TIMESTAMP_MICROS_MIN: i64 = -9_223_372_022_400_000_000;
