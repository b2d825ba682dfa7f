//! Parses a filter, checks its names, and rewrites it: each path into the record becomes one variable, each pattern is compiled
//! once, each read of a loop variable is charged to the step limit by its size, and operators become functions that know typed
//! values.

use std::sync::{Arc, LazyLock};

use cel::common::ast::{CallExpr, EntryExpr, Expr, LiteralValue, SourceInfo, operators};
use cel::common::types::{CelBool, STRING_TYPE};
use cel::common::value::CowVal;
use cel::parser::Parser;
use cel::{Env, IdedExpr};
use ottla_schema::calendar;
use regex::{Regex, RegexBuilder};

use super::CompiledFilter;
use super::cost::{self, NODE_STEPS};
use super::fields::{FieldLocation, FieldPlan, FieldUse};
use super::functions::{self, ARITHMETIC, COMPARISONS, NO_MILLISECONDS, NO_TIME, SPEND};
use super::syntax_error::FilterSyntaxError;
use super::typed::text_of;

const TEXT_BYTES_MAX: usize = 4096;
/// Limits the nesting of a filter, because parsing, compiling and evaluating it recurse on the stack of a network thread.
const DEPTH_MAX: u16 = 20;
const PATTERNS_MAX: usize = 16;
const PATTERN_BYTES_MAX: usize = 2 << 20;

/// The allowed functions. None needs more than linear time and memory; `replace`, `join` and `indexOf` may, so they are left out.
const FUNCTIONS: &str = "size int uint double string bytes bool type dyn timestamp matches";
const METHODS: &str =
    "contains startsWith endsWith matches size lowerAscii upperAscii trim split substring charAt";
const TYPES: &str = "int uint double string bytes bool list map null_type type";
const VARIABLES: &str = "key, value, headers, partition, offset and timestamp";

struct FilterCompiler<'a> {
    text: &'a str,
    source: SourceInfo,
    env: Env,
    plan: FieldPlan,
    /// The variables of the loops around the current node.
    bound: Vec<String>,
    patterns: usize,
    /// The cost in steps of all expression nodes so far. The next field is the cost of the largest loop body.
    steps: usize,
    round_steps: usize,
}

pub(super) fn compile(text: &str) -> Result<CompiledFilter, FilterSyntaxError> {
    if text.len() > TEXT_BYTES_MAX {
        return Err(FilterSyntaxError::new(
            text,
            TEXT_BYTES_MAX,
            format!("a filter has at most {TEXT_BYTES_MAX} bytes"),
        ));
    }
    reject_bare_date(text)?;
    let parser = Parser::new().max_recursion_depth(DEPTH_MAX).error_recovery_limit(1);
    let parsed = parser.enable_ident_escape_syntax(true).parse_with_source_info(text);
    let (mut expression, source) =
        parsed.map_err(|errors| FilterSyntaxError::of_syntax(text, &errors))?;
    let env = functions::environment()
        .map_err(|error| FilterSyntaxError::new(text, 0, error.to_string()))?;
    let plan = FieldPlan::new();
    let bound = Vec::new();
    let mut compiler =
        FilterCompiler { text, source, env, plan, bound, patterns: 0, steps: 0, round_steps: 0 };
    compiler.rewrite(&mut expression, FieldUse::Value)?;
    let FilterCompiler { env, plan, round_steps, .. } = compiler;
    Ok(CompiledFilter { env: Arc::new(env), expression, plan, round_steps })
}

/// CEL would subtract or divide the parts of a date without quotes, and compare the result as milliseconds since 1970.
fn reject_bare_date(text: &str) -> Result<(), FilterSyntaxError> {
    static STRING_OR_DATE: LazyLock<Option<Regex>> = LazyLock::new(|| {
        let [year, month, day] =
            ["(?:19|2[01]|99)[0-9]{2}", "(?:1[0-2]|0?[1-9])", "(?:[12][0-9]|3[01]|0?[1-9])"];
        let dates =
            format!("{year}[-/]{month}[-/]{day}|{day}[-/]{day}[-/]{year}|{year}-(?:0[1-9]|1[0-2])");
        Regex::new(&format!(
            r#""(?:\\.|[^"\\])*"|'(?:\\.|[^'\\])*'|(?:^|[^0-9A-Za-z_./"'])({dates})(?:$|[^0-9./])"#
        ))
        .ok()
    });
    let mut found = STRING_OR_DATE.iter().flat_map(|pattern| pattern.captures_iter(text));
    let Some(date) = found.find_map(|found| found.get(1)) else { return Ok(()) };
    let shown =
        if calendar::nanos_of(date.as_str()).is_some() { date.as_str() } else { "2026-11-22" };
    let reason = format!(
        "a date needs quotes: write timestamp(\"{shown}\"), or \"{shown}\" for a field with text. To calculate, put spaces around the signs"
    );
    Err(FilterSyntaxError::new(text, date.start(), reason))
}

/// Whether an expression is a number of the key or the value, or is calculated from one without a conversion.
///
/// Such a number is a double in JSON, and may be an integer with a schema. So its quotient keeps its fraction, or the same rows would give
/// different answers.
fn is_payload_number(node: &IdedExpr) -> bool {
    match (path_of(node), &node.expr) {
        (Some((_, names)), _) => {
            !is_among("partition offset timestamp timestampMs", without_record(&names)[0])
        }
        (None, Expr::Select(_)) => true,
        (None, Expr::Call(CallExpr { func_name, args, .. })) => {
            let passes_type =
                [operators::INDEX, operators::NEGATE, operators::CONDITIONAL, functions::RATIO]
                    .contains(&func_name.as_str());
            (passes_type || ARITHMETIC.contains(&func_name.as_str()))
                && args.iter().any(is_payload_number)
        }
        _ => false,
    }
}

/// The value of a written number, or of a sum or product of such numbers.
fn constant(node: &IdedExpr) -> Option<f64> {
    match &node.expr {
        Expr::Literal(LiteralValue::Int(number)) => Some(*number.inner() as f64),
        Expr::Literal(LiteralValue::Double(number)) => Some(*number.inner()),
        Expr::Call(CallExpr { func_name, args, .. }) => match (func_name.as_str(), &args[..]) {
            (operators::ADD, [left, right]) => Some(constant(left)? + constant(right)?),
            (operators::SUBSTRACT, [left, right]) => Some(constant(left)? - constant(right)?),
            (operators::MULTIPLY, [left, right]) => Some(constant(left)? * constant(right)?),
            _ => None,
        },
        _ => None,
    }
}

/// Removes the prefix `record.` of kafbat UI.
fn without_record<'a, 'n>(names: &'a [&'n str]) -> &'a [&'n str] {
    if names.len() > 1 && names[0] == "record" { &names[1..] } else { names }
}

fn wrap(node: &mut IdedExpr, function: &str) {
    let args = vec![IdedExpr { id: node.id, expr: std::mem::take(&mut node.expr) }];
    node.expr = Expr::Call(CallExpr { func_name: function.to_owned(), target: None, args });
}

/// Wraps the arguments of a call in conversions, because CEL's functions know only CEL's own types, and not Ottla's decimals, times
/// and the like.
fn convert_arguments(name: &str, call: &mut CallExpr) {
    for (at, node) in call.target.as_deref_mut().into_iter().chain(&mut call.args).enumerate() {
        let conversion = match (name, at) {
            _ if matches!(node.expr, Expr::Literal(_)) => continue,
            ("int" | "uint" | "double" | "type", _) => functions::AS_NUMBER,
            (operators::INDEX | "substring" | "charAt", 1) | ("substring" | "split", 2) => {
                functions::AS_INDEX
            }
            ("string" | "bytes", _) => functions::AS_TEXT,
            _ if is_among(METHODS, name) => functions::AS_TEXT,
            _ => continue,
        };
        wrap(node, conversion);
    }
}

/// Makes the divisions in an expression keep their fraction. CEL's integer division drops it, which is wrong if the quotient is
/// compared or calculated with a double such as 0.5.
fn keep_fraction(node: &mut IdedExpr) {
    let Expr::Call(call) = &mut node.expr else { return };
    if ARITHMETIC.contains(&call.func_name.as_str()) && call.func_name != operators::MODULO {
        call.args.iter_mut().for_each(keep_fraction);
    }
    if call.func_name == operators::DIVIDE {
        functions::RATIO.clone_into(&mut call.func_name);
    }
}

fn is_among(names: &str, name: &str) -> bool {
    names.split(' ').any(|known| known == name)
}

fn text_literal(node: &IdedExpr) -> Option<&str> {
    if let Expr::Literal(LiteralValue::String(text)) = &node.expr {
        Some(text.inner())
    } else {
        None
    }
}

fn is_number(node: &IdedExpr) -> bool {
    match &node.expr {
        Expr::Literal(LiteralValue::Int(_) | LiteralValue::UInt(_) | LiteralValue::Double(_)) => {
            true
        }
        Expr::List(list) => !list.elements.is_empty() && list.elements.iter().all(is_number),
        _ => false,
    }
}

/// For a field path such as `a.b["c"]`, returns the id of its first expression node and all of its names.
fn path_of(node: &IdedExpr) -> Option<(u64, Vec<&str>)> {
    let (above, name) = match &node.expr {
        Expr::Ident(name) => return Some((node.id, vec![name])),
        Expr::Select(select) => (&*select.operand, select.field.as_str()),
        Expr::Call(CallExpr { func_name, args, .. }) if func_name == operators::INDEX => {
            (args.first()?, text_literal(args.get(1)?)?)
        }
        _ => return None,
    };
    let is_test = matches!(&above.expr, Expr::Select(select) if select.test);
    let (first, mut names) = path_of(above).filter(|_| !is_test)?;
    names.push(name);
    Some((first, names))
}

impl FilterCompiler<'_> {
    /// The parser reports a call at its opening bracket, so the error's position is found by searching backwards for `name`.
    fn syntax_error(&self, id: u64, name: &str, reason: String) -> FilterSyntaxError {
        let at = self.source.offset_for(id).map_or(0, |(start, _)| start as usize);
        let before = self.text.get(..at).unwrap_or_default().trim_end();
        let at = before.strip_suffix(name).filter(|_| !name.is_empty()).map_or(at, str::len);
        FilterSyntaxError::new(self.text, at, reason)
    }

    fn rewrite(&mut self, node: &mut IdedExpr, usage: FieldUse) -> Result<(), FilterSyntaxError> {
        self.steps += NODE_STEPS;
        let is_free = |names: &[&str]| !self.bound.iter().any(|bound| bound == names[0]);
        if let Some((first, names)) = path_of(node).filter(|(_, names)| is_free(names)) {
            if matches!(names[..], [only] if is_among(TYPES, only)) {
                return Ok(());
            }
            let place =
                self.place(&names).map_err(|reason| self.syntax_error(first, "", reason))?;
            let is_test = matches!(&node.expr, Expr::Select(select) if select.test);
            node.expr = Expr::Ident(
                self.plan.slot(place, if is_test { FieldUse::Presence } else { usage }),
            );
            return Ok(());
        }
        match &mut node.expr {
            // A loop's accumulator is not charged: its iterations already are.
            Expr::Ident(name) if name.starts_with('@') => {}
            Expr::Ident(_) => wrap(node, SPEND),
            Expr::Literal(literal) => self.steps += cost::size_of(literal.to_val().as_ref()),
            Expr::Select(select) if select.test => {
                self.rewrite(&mut select.operand, FieldUse::Value)?;
                self.plan.tested_members.push(select.field.clone());
                let name = IdedExpr {
                    id: node.id,
                    expr: Expr::Literal(LiteralValue::String(select.field.clone().into())),
                };
                let args = vec![std::mem::take(&mut *select.operand), name];
                node.expr = Expr::Call(CallExpr {
                    func_name: functions::HAS.to_owned(),
                    target: None,
                    args,
                });
            }
            Expr::Select(select) => self.rewrite(&mut select.operand, FieldUse::Value)?,
            Expr::Call(call) => self.rewrite_call(node.id, call)?,
            Expr::List(list) => self.rewrite_all(&mut list.elements)?,
            Expr::Map(map) => {
                for entry in &mut map.entries {
                    if let EntryExpr::MapEntry(entry) = &mut entry.expr {
                        self.rewrite_all([&mut entry.key, &mut entry.value])?;
                    }
                }
            }
            Expr::Comprehension(round) => {
                let round = &mut **round;
                self.rewrite_all([&mut round.iter_range, &mut round.accu_init])?;
                let outer = self.bound.len();
                let before = self.steps;
                self.bound.extend([round.iter_var.clone(), round.accu_var.clone()]);
                self.rewrite_all([&mut round.loop_cond, &mut round.loop_step, &mut round.result])?;
                self.bound.truncate(outer);
                self.round_steps = self.round_steps.max(self.steps - before);
            }
            Expr::Struct(_) | Expr::Unspecified => {
                return Err(self.syntax_error(
                    node.id,
                    "",
                    "a filter cannot make a message".to_owned(),
                ));
            }
        }
        Ok(())
    }

    fn rewrite_all<'n>(
        &mut self,
        nodes: impl IntoIterator<Item = &'n mut IdedExpr>,
    ) -> Result<(), FilterSyntaxError> {
        nodes.into_iter().try_for_each(|node| self.rewrite(node, FieldUse::Value))
    }

    fn rewrite_call(&mut self, id: u64, call: &mut CallExpr) -> Result<(), FilterSyntaxError> {
        if let Some(Expr::Ident(target)) = call.target.as_deref().map(|target| &target.expr)
            && let name = format!("@{target}.{}", call.func_name)
            && functions::BASE64.contains(&name.as_str())
        {
            call.func_name = name;
            call.target = None;
        }
        if call.func_name == operators::DIVIDE && call.args.iter().any(is_payload_number) {
            functions::RATIO.clone_into(&mut call.func_name);
        }
        let name = call.func_name.clone();
        let known = if call.target.is_some() { METHODS } else { FUNCTIONS };
        let is_operator =
            name.contains(|sign: char| !sign.is_alphanumeric() && !"_.".contains(sign));
        if !is_operator && !is_among(known, &name) {
            let macros =
                if call.target.is_some() { "exists, all, exists_one, filter, map" } else { "has" };
            let reason = format!(
                "{name} cannot be called like this; here stand {macros}, {}",
                known.replace(' ', ", ")
            );
            return Err(self.syntax_error(id, &name, reason));
        }
        if name == "matches" {
            self.compile_pattern(id, call)?;
        }
        if name == "timestamp"
            && call
                .args
                .first()
                .and_then(text_literal)
                .is_some_and(|text| calendar::nanos_of(text).is_none())
        {
            return Err(self.syntax_error(call.args[0].id, "", NO_TIME.to_owned()));
        }
        self.rewrite_arguments(&name, call)?;
        // The result of `split` is charged against the step limit too, because each piece takes many times the memory of its text.
        if name == "split" {
            let args = vec![IdedExpr { id, expr: Expr::Call(std::mem::take(call)) }];
            *call = CallExpr { func_name: SPEND.to_owned(), target: None, args };
        }
        Ok(())
    }

    fn rewrite_arguments(
        &mut self,
        name: &str,
        call: &mut CallExpr,
    ) -> Result<(), FilterSyntaxError> {
        // Operators on a macro's accumulator (a name that begins with `@`) are not rewritten, because the interpreter recognizes
        // them and updates the accumulator in place.
        let is_of_macro = matches!(
            call.args.first().map(|first| &first.expr),
            Some(Expr::Ident(first)) if first.starts_with('@')
        );
        let is_comparison = COMPARISONS.contains(&name);
        let is_operator = (is_comparison || ARITHMETIC.contains(&name)) && !is_of_macro;
        let is_double =
            |node: &IdedExpr| matches!(node.expr, Expr::Literal(LiteralValue::Double(_)));
        let is_timestamp = |node: &IdedExpr| {
            path_of(node).is_some_and(|(_, names)| {
                matches!(without_record(&names), ["timestamp" | "timestampMs"])
            })
        };
        let has_other_unit =
            |node: &&IdedExpr| constant(node).is_some_and(functions::is_other_time_unit);
        if is_comparison
            && call.args.iter().any(is_timestamp)
            && let Some(number) = call.args.iter().find(has_other_unit)
        {
            return Err(self.syntax_error(number.id, "", NO_MILLISECONDS.to_owned()));
        }
        if is_operator && name != operators::MODULO && call.args.iter().any(is_double) {
            call.args.iter_mut().for_each(keep_fraction);
        }
        let is_numeric =
            (is_operator || name == functions::RATIO) && call.args.iter().any(is_number);
        for (at, node) in call.target.as_deref_mut().into_iter().chain(&mut call.args).enumerate() {
            let is_container = name == operators::IN && at == 1;
            self.rewrite(
                node,
                if is_numeric && !is_container { FieldUse::Number } else { FieldUse::Value },
            )?;
        }
        // The conversion drops the fraction anyway, and a double would round the quotient of large integers.
        let mut quotient =
            if matches!(name, "int" | "uint") { call.args.first_mut() } else { None };
        while let Some(IdedExpr { expr: Expr::Call(inner), .. }) = quotient
            && inner.func_name == functions::RATIO
        {
            inner.func_name = functions::name_of(operators::DIVIDE);
            let has_integer_divisor = matches!(
                inner.args[..],
                [_, IdedExpr { expr: Expr::Literal(LiteralValue::Int(_)), .. }]
            );
            quotient = if has_integer_divisor { inner.args.first_mut() } else { None };
        }
        convert_arguments(name, call);
        if is_operator {
            call.func_name = functions::name_of(name);
        }
        Ok(())
    }

    fn compile_pattern(&mut self, id: u64, call: &mut CallExpr) -> Result<(), FilterSyntaxError> {
        let mut arguments: Vec<_> = call.target.take().map(|target| *target).into_iter().collect();
        arguments.append(&mut call.args);
        let pattern =
            arguments.pop().filter(|_| arguments.len() == 1 && self.patterns < PATTERNS_MAX);
        let Some((id, source)) =
            pattern.as_ref().and_then(|node| Some((node.id, text_literal(node)?)))
        else {
            let reason = format!(
                "matches takes a pattern in quotes, and a filter has at most {PATTERNS_MAX}"
            );
            return Err(self.syntax_error(id, "matches", reason));
        };
        let pattern =
            RegexBuilder::new(source).size_limit(PATTERN_BYTES_MAX).build().map_err(|error| {
                let reason = error.to_string();
                let reason = reason.rsplit("error: ").next().unwrap_or_default();
                self.syntax_error(id, "", format!("this is not a regular expression: {reason}"))
            })?;
        let steps = cost::pattern_steps(source);
        self.patterns += 1;
        let name = format!("@matches{}", self.patterns);
        let added = self.env.add_overload_with(&name, &name, vec![STRING_TYPE], move |arguments| {
            let is_match = text_of(arguments[0].as_ref()).is_some_and(|text| {
                cost::spend(steps.saturating_mul(text.len())) && pattern.is_match(text)
            });
            Ok(CowVal::owned(CelBool::from(is_match)))
        });
        added.map_err(|error| self.syntax_error(id, "", error.to_string()))?;
        *call = CallExpr { func_name: name, target: None, args: arguments };
        Ok(())
    }

    /// Resolves a field path to its location in the record. It also accepts the spellings of kafbat UI: the prefix `record.`,
    /// `keyAsText`, `valueAsText` and `timestampMs`.
    fn place(&mut self, names: &[&str]) -> Result<FieldLocation, String> {
        let names = without_record(names);
        Ok(match names {
            [part @ ("key" | "value"), path @ ..] => {
                let part = usize::from(*part == "value");
                FieldLocation::Node(
                    part,
                    path.iter().fold(part, |node, name| self.plan.member(node, name)),
                )
            }
            ["keyAsText"] => FieldLocation::AsText(0),
            ["valueAsText"] => FieldLocation::AsText(1),
            ["headers"] => FieldLocation::Headers,
            ["headers", name] => FieldLocation::Header((*name).to_owned()),
            ["headers", path @ ..] => {
                return Err(format!("a header has no fields; write headers[{:?}]", path.join(".")));
            }
            ["partition"] => FieldLocation::Partition,
            ["offset"] => FieldLocation::Offset,
            ["timestamp" | "timestampMs"] => FieldLocation::Timestamp,
            _ => {
                let name = names.join(".");
                return Err(format!(
                    "{name} is unknown: a filter sees {VARIABLES}. Write value.{name} for a field, or \"{name}\" for a text"
                ));
            }
        })
    }
}
