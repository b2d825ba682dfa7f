//! Chooses records by an expression in CEL (cel.dev). It sees `key`, `value`, `headers`, `partition`, `offset` and
//! `timestamp`. Only the fields that it names become values of CEL, and its work on a record has a limit.

use std::fmt;
use std::ops::{Add, Sub};
use std::str::FromStr;
use std::sync::Arc;

use cel::{Context, Env, ExecutionError, IdedExpr, Value};

use crate::record::RecordView;

mod cost;
mod number;
mod typed;

mod fields;
mod functions;

mod syntax_error;

mod compile;

use fields::{FieldPlan, FieldValues};
pub use syntax_error::FilterSyntaxError;

#[derive(Clone)]
pub struct RecordFilter(Arc<CompiledFilter>);

struct CompiledFilter {
    env: Arc<Env>,
    expression: IdedExpr,
    plan: FieldPlan,
    /// The cost of one iteration of a macro such as `exists`, in steps of the work limit.
    round_steps: usize,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum FilterVerdict {
    Match,
    NoMatch,
    /// The record does not match, and lacks a field that the filter names.
    MissingField,
    /// The filter fails on the record for this reason, such as a text in the place of a number.
    EvalError(String),
}

/// Counts the records on which the filter could not be evaluated. The user must be told of them.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, serde::Serialize)]
pub struct FilterFailures {
    pub lacking: u64,
    pub unfit: u64,
}

impl FromStr for RecordFilter {
    type Err = FilterSyntaxError;

    fn from_str(text: &str) -> Result<RecordFilter, FilterSyntaxError> {
        compile::compile(text).map(|compiled| RecordFilter(Arc::new(compiled)))
    }
}

impl fmt::Debug for RecordFilter {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_struct("RecordFilter").finish_non_exhaustive()
    }
}

impl RecordFilter {
    /// Whether the filter reads the key, and whether it reads the value. A part that it reads must be decoded with its schema.
    pub fn reads(&self) -> [bool; 2] {
        self.0.plan.reads_parts
    }

    pub fn reads_headers(&self) -> bool {
        self.0.plan.reads_headers
    }

    /// # Errors
    /// The filter costs too much on this record. The caller must stop: it cannot tell whether the record matches.
    pub fn judge(&self, record: &RecordView<'_>) -> Result<FilterVerdict, String> {
        let CompiledFilter { env, expression, plan, round_steps } = &*self.0;
        let too_costly = |limit: String| {
            let offset = record.offset;
            let partition = record.partition;
            format!(
                "the filter {limit} for offset {offset} of partition {partition}; name fewer fields, or nest fewer loops"
            )
        };
        let steps = cost::begin(record);
        let values = FieldValues::of(plan, record).map_err(too_costly)?;
        let is_spent = || !cost::spend(*round_steps);
        let mut context = Context::with_env(Arc::clone(env));
        context.set_variable_resolver(&values);
        if *round_steps > 0 {
            context.set_interrupt(&is_spent);
        }
        let outcome = Value::resolve(expression, &context);
        if !cost::spend(0) {
            return Err(too_costly(format!("takes more than {steps} steps")));
        }
        Ok(match (outcome, values.unreadable) {
            (Ok(Value::Bool(true)), _) => FilterVerdict::Match,
            (_, Some(reason)) => FilterVerdict::EvalError(reason.to_owned()),
            // A filter that calls `has` expects some records to lack the field.
            (Ok(Value::Bool(_)), _) if values.lacks_field && !plan.asks_presence => {
                FilterVerdict::MissingField
            }
            (Ok(Value::Bool(_)), _) => FilterVerdict::NoMatch,
            (Ok(_), _) => {
                FilterVerdict::EvalError("the filter gives neither true nor false".to_owned())
            }
            (
                Err(
                    ExecutionError::UndeclaredReference(_)
                    | ExecutionError::NoSuchKey(_)
                    | ExecutionError::IndexOutOfBounds(_),
                ),
                _,
            ) => FilterVerdict::MissingField,
            (Err(ExecutionError::FunctionError { function, message }), _)
                if function == functions::EVAL_ERROR =>
            {
                FilterVerdict::EvalError(message)
            }
            (Err(ExecutionError::FunctionError { function, .. }), _)
                if function == functions::NULL =>
            {
                FilterVerdict::MissingField
            }
            (Err(_), _) if values.has_null => FilterVerdict::MissingField,
            (Err(error), _) => FilterVerdict::EvalError(syntax_error::reason(&error)),
        })
    }
}

impl FilterFailures {
    pub fn count(&mut self, verdict: &FilterVerdict) {
        self.lacking += u64::from(*verdict == FilterVerdict::MissingField);
        self.unfit += u64::from(matches!(verdict, FilterVerdict::EvalError(_)));
    }
}

impl Add for FilterFailures {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self { lacking: self.lacking + other.lacking, unfit: self.unfit + other.unfit }
    }
}

impl Sub for FilterFailures {
    type Output = Self;

    fn sub(self, other: Self) -> Self {
        Self { lacking: self.lacking - other.lacking, unfit: self.unfit - other.unfit }
    }
}

#[cfg(test)]
mod tests;
