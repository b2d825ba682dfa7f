//! Checks a value against a compiled JSON Schema, within a number of steps and levels.

use serde_json::{Map, Value};

use super::validator::{ArrayRules, BoundedValidator, InPlaceRule, ObjectRules};
use super::wide;
use crate::error::PayloadError;
use crate::limits::MAX_CHECK_DEPTH;
use crate::pattern::OutOfSteps;

impl BoundedValidator {
    pub(super) fn check(&self, value: &Value, steps: &mut usize) -> Result<(), PayloadError> {
        let mut walk = SchemaWalk { schema: self, steps, depth: 0, tries: 0 };
        walk.subschema(0, value, &mut []).map_err(|halt| match halt {
            WalkHalt::Unfit(reason) | WalkHalt::Undecided(reason) => *reason,
            WalkHalt::Tried => PayloadError::new("the value does not fit the schema"),
        })
    }
}

struct SchemaWalk<'a> {
    schema: &'a BoundedValidator,
    steps: &'a mut usize,
    depth: usize,
    /// The number of enclosing subschemas that are allowed to fail, such as branches of `anyOf`. Inside them no error text is
    /// built.
    tries: usize,
}

enum WalkHalt {
    Unfit(Box<PayloadError>),
    /// The value does not fit a subschema that is allowed to fail, such as a branch of `anyOf`. No error text is built.
    Tried,
    /// The check could not decide, so it ends with this error. Treating the value as merely invalid would be wrong, because an
    /// enclosing `not` would then accept it.
    Undecided(Box<PayloadError>),
}

type Walked<T = ()> = Result<T, WalkHalt>;

/// For each member or item of the value, whether a subschema has evaluated it. Empty if no keyword asks for that.
type Evaluated<'a> = &'a mut [bool];

impl SchemaWalk<'_> {
    fn subschema(&mut self, at: usize, value: &Value, outer: Evaluated) -> Walked {
        if self.depth == MAX_CHECK_DEPTH {
            return Err(too_costly());
        }
        self.depth += 1;
        let walked = self.keywords(at, value, outer);
        self.depth -= 1;
        walked
    }

    fn keywords(&mut self, at: usize, value: &Value, outer: Evaluated) -> Walked {
        let node = &self.schema.nodes[at];
        self.own_checks(at, value)?;
        let parts = match (value, &node.object, &node.array) {
            (Value::Object(members), Some(rules), _) if rules.unevaluated.is_some() => {
                members.len()
            }
            (Value::Array(items), _, Some(rules)) if rules.unevaluated.is_some() => items.len(),
            _ => outer.len(),
        };
        self.spend(parts / 16)?;
        let mut evaluated = vec![false; parts];
        for rule in &node.in_place {
            self.in_place(rule, value, &mut evaluated)?;
        }
        match (value, &node.object, &node.array) {
            (Value::Object(members), Some(rules), _) => {
                self.object(rules, members, &mut evaluated)?
            }
            (Value::Array(items), _, Some(rules)) => self.array(rules, items, &mut evaluated)?,
            _ => {}
        }
        outer.iter_mut().zip(evaluated).for_each(|(outer, own)| *outer |= own);
        Ok(())
    }

    fn own_checks(&mut self, at: usize, value: &Value) -> Walked {
        let node = &self.schema.nodes[at];
        self.spend(1 + (node.checks.len() + node.in_place.len()) / 8)?;
        for check in &node.checks {
            let (passes, steps) = check.judge(value);
            self.spend(steps)?;
            self.require(passes, || check.refusal(value))?;
        }
        if let (Some(pattern), Value::String(text), None) =
            (node.pattern, value, wide::literal(value))
        {
            let passes = self.matches(pattern, text)?;
            let source = &self.schema.patterns[pattern].0;
            self.require(passes, || format!("the value does not match \"{source}\""))?;
        }
        Ok(())
    }

    fn in_place(&mut self, rule: &InPlaceRule, value: &Value, evaluated: Evaluated) -> Walked {
        match rule {
            InPlaceRule::Always(at) => self.subschema(*at, value, evaluated),
            InPlaceRule::AnyOf(branches) => {
                let enough = if evaluated.is_empty() { 1 } else { usize::MAX };
                let fitting = self.count_fitting(branches, enough, value, evaluated)?;
                self.require(fitting > 0, || "the value fits no branch of anyOf".into())
            }
            InPlaceRule::OneOf(branches) => {
                let fitting = self.count_fitting(branches, 2, value, evaluated)?;
                self.require(fitting > 0, || "the value fits no branch of oneOf".into())?;
                self.require(fitting < 2, || "the value fits several branches of oneOf".into())
            }
            InPlaceRule::Not(at) => {
                let fits = self.fits(*at, value, &mut [])?;
                self.require(!fits, || "the value fits the schema under \"not\"".into())
            }
            InPlaceRule::If(condition, then, otherwise) => {
                let chosen =
                    if self.fits(*condition, value, evaluated)? { then } else { otherwise };
                chosen.map_or(Ok(()), |at| self.subschema(at, value, evaluated))
            }
            InPlaceRule::WithProperty(name, at) if value.get(name).is_some() => {
                self.subschema(*at, value, evaluated)
            }
            InPlaceRule::WithProperty(..) => Ok(()),
        }
    }

    fn count_fitting(
        &mut self,
        branches: &[usize],
        enough: usize,
        value: &Value,
        evaluated: Evaluated,
    ) -> Walked<usize> {
        let mut fitting = 0;
        for at in branches {
            fitting += usize::from(self.fits(*at, value, evaluated)?);
            if fitting == enough {
                break;
            }
        }
        Ok(fitting)
    }

    fn object(
        &mut self,
        rules: &ObjectRules,
        members: &Map<String, Value>,
        evaluated: Evaluated,
    ) -> Walked {
        self.spend(members.len() / 4)?;
        for (index, (name, member)) in members.iter().enumerate() {
            let was_evaluated = evaluated.get(index) == Some(&true);
            let checked = self.member(rules, (name, member), was_evaluated);
            if checked.map_err(|halt| halt.within(|reason| reason.in_field(name)))? {
                evaluated.get_mut(index).into_iter().for_each(|mark| *mark = true);
            }
        }
        Ok(())
    }

    /// Returns whether a subschema applies to the member.
    fn member(
        &mut self,
        rules: &ObjectRules,
        (name, member): (&str, &Value),
        was_evaluated: bool,
    ) -> Walked<bool> {
        if let Some(at) = rules.names {
            self.spend(name.len() / 64)?;
            self.subschema(at, &name.into(), &mut [])?;
        }
        let mut is_described = false;
        if let Some(at) = rules.named.get(name) {
            is_described = true;
            self.subschema(*at, member, &mut [])?;
        }
        for (pattern, at) in &rules.by_pattern {
            if self.matches(*pattern, name)? {
                is_described = true;
                self.subschema(*at, member, &mut [])?;
            }
        }
        let rest = rules.additional.or(rules.unevaluated.filter(|_| !was_evaluated));
        match rest.filter(|_| !is_described) {
            Some(at) => self.subschema(at, member, &mut []).map(|()| true),
            None => Ok(is_described),
        }
    }

    fn array(&mut self, rules: &ArrayRules, items: &[Value], evaluated: Evaluated) -> Walked {
        self.spend(items.len() / 16)?;
        let mut contained = 0;
        for (index, item) in items.iter().enumerate() {
            let is_contained = match rules.contains {
                Some((at, ..)) => self.fits(at, item, &mut [])?,
                None => false,
            };
            contained += u64::from(is_contained);
            let is_open = !is_contained && evaluated.get(index) != Some(&true);
            let own = rules.prefix.get(index).copied().or(rules.rest);
            let own = own.or(rules.unevaluated.filter(|_| is_open));
            if let Some(at) = own {
                let checked = self.subschema(at, item, &mut []);
                checked.map_err(|halt| halt.within(|reason| reason.in_item(index)))?;
            }
            if let Some(mark) = evaluated.get_mut(index) {
                *mark |= is_contained || own.is_some();
            }
        }
        let is_within =
            rules.contains.is_none_or(|(_, least, most)| (least..=most).contains(&contained));
        self.require(is_within, || {
            format!("{contained} items fit \"contains\", which is not allowed")
        })
    }

    fn fits(&mut self, at: usize, value: &Value, evaluated: Evaluated) -> Walked<bool> {
        self.tries += 1;
        let walked = self.subschema(at, value, evaluated);
        self.tries -= 1;
        match walked {
            Err(halt @ WalkHalt::Undecided(_)) => Err(halt),
            walked => Ok(walked.is_ok()),
        }
    }

    fn matches(&mut self, pattern: usize, text: &str) -> Walked<bool> {
        match &self.schema.patterns[pattern].1 {
            Ok(pattern) => pattern.is_match(text, self.steps).map_err(|OutOfSteps| too_costly()),
            Err(invalid) => Err(WalkHalt::Undecided(Box::new(PayloadError::new(invalid)))),
        }
    }

    fn require(&self, passes: bool, reason: impl FnOnce() -> String) -> Walked {
        match passes {
            true => Ok(()),
            false if self.tries > 0 => Err(WalkHalt::Tried),
            false => Err(WalkHalt::Unfit(Box::new(PayloadError::new(reason())))),
        }
    }

    fn spend(&mut self, steps: usize) -> Walked {
        let left = self.steps.checked_sub(steps);
        *self.steps = left.unwrap_or(0);
        left.map(drop).ok_or_else(too_costly)
    }
}

impl WalkHalt {
    fn within(self, place: impl FnOnce(PayloadError) -> PayloadError) -> Self {
        match self {
            Self::Unfit(reason) => Self::Unfit(Box::new(place(*reason))),
            Self::Undecided(reason) => Self::Undecided(Box::new(place(*reason))),
            Self::Tried => Self::Tried,
        }
    }
}

fn too_costly() -> WalkHalt {
    let text = "checking this value against the schema takes too many steps or levels";
    WalkHalt::Undecided(Box::new(PayloadError::new(text)))
}
