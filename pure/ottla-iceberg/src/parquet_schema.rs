//! A table's columns as Parquet's types, by appendix A of Iceberg's specification. Readers match them by their ids.

use parquet::basic::{LogicalType, Repetition, TimeUnit, Type as PhysicalType};
use parquet::errors::Result;
use parquet::schema::types::{Type, TypePtr};

use crate::schema::{Column, ColumnType, DECIMAL_DIGITS, Primitive, TableSchema};

pub(crate) fn of(schema: &TableSchema) -> Result<TypePtr> {
    Ok(Type::group_type_builder("table").with_fields(members(&schema.fields)?).build()?.into())
}

fn members(columns: &[Column]) -> Result<Vec<TypePtr>> {
    columns.iter().map(|column| optional(&column.name, column.id, &column.of)).collect()
}

fn optional(name: &str, id: i32, of: &ColumnType) -> Result<TypePtr> {
    let repeated = |name, fields| {
        Type::group_type_builder(name)
            .with_repetition(Repetition::REPEATED)
            .with_fields(fields)
            .build()
            .map(|group| vec![group.into()])
    };
    let (logical, fields) = match of {
        ColumnType::Primitive(of) => return primitive(name, id, *of, Repetition::OPTIONAL),
        ColumnType::Struct { fields } => (None, members(fields)?),
        ColumnType::List { element_id, element, .. } => (
            Some(LogicalType::List),
            repeated("list", vec![optional("element", *element_id, element)?])?,
        ),
        ColumnType::Map { key_id, key, value_id, value, .. } => {
            let pair = vec![
                primitive("key", *key_id, *key, Repetition::REQUIRED)?,
                optional("value", *value_id, value)?,
            ];
            (Some(LogicalType::Map), repeated("key_value", pair)?)
        }
    };
    let group =
        Type::group_type_builder(name).with_repetition(Repetition::OPTIONAL).with_id(Some(id));
    Ok(group.with_logical_type(logical).with_fields(fields).build()?.into())
}

fn primitive(name: &str, id: i32, of: Primitive, repetition: Repetition) -> Result<TypePtr> {
    let plain = |physical| {
        Type::primitive_type_builder(name, physical).with_repetition(repetition).with_id(Some(id))
    };
    let annotated = |physical, logical| plain(physical).with_logical_type(Some(logical));
    let builder = match of {
        Primitive::Boolean => plain(PhysicalType::BOOLEAN),
        Primitive::Int => plain(PhysicalType::INT32),
        Primitive::Long => plain(PhysicalType::INT64),
        Primitive::Float => plain(PhysicalType::FLOAT),
        Primitive::Double => plain(PhysicalType::DOUBLE),
        Primitive::Binary => plain(PhysicalType::BYTE_ARRAY),
        Primitive::String => annotated(PhysicalType::BYTE_ARRAY, LogicalType::String),
        Primitive::Date => annotated(PhysicalType::INT32, LogicalType::Date),
        Primitive::Time => {
            annotated(PhysicalType::INT64, LogicalType::time(false, TimeUnit::MICROS))
        }
        Primitive::Timestamp | Primitive::Timestamptz => annotated(
            PhysicalType::INT64,
            LogicalType::timestamp(of == Primitive::Timestamptz, TimeUnit::MICROS),
        ),
        Primitive::Decimal { scale } => annotated(
            PhysicalType::FIXED_LEN_BYTE_ARRAY,
            LogicalType::decimal(scale.into(), DECIMAL_DIGITS.into()),
        )
        .with_length(size_of::<i128>() as i32)
        .with_precision(DECIMAL_DIGITS.into())
        .with_scale(scale.into()),
    };
    Ok(builder.build()?.into())
}
