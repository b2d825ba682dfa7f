//! Matches a pattern with back-references or atomic groups: it tries one choice after the other.

use super::program::{CountedPattern, OpsLeft, OutOfSteps, PatternOp, is_edge};

/// The maximum number of choice points and saved slot values on the backtracking stack.
const TRAIL_MAX: usize = 1 << 20;
const UNSET: usize = usize::MAX;

pub(super) fn is_match(
    pattern: &CountedPattern,
    text: &str,
    ops: &mut OpsLeft,
) -> Result<bool, OutOfSteps> {
    ops.spend(pattern.slots / 8)?;
    let slots = vec![UNSET; pattern.slots];
    let mut search = TrialSearch { pattern, text, ops, slots, trail: Vec::new() };
    for start in (0..=text.len()).filter(|at| text.is_char_boundary(*at)) {
        if search.run(0, start)?.is_some() {
            return Ok(true);
        }
    }
    Ok(false)
}

struct TrialSearch<'a> {
    pattern: &'a CountedPattern,
    text: &'a str,
    ops: &'a mut OpsLeft,
    slots: Vec<usize>,
    trail: Vec<TrailMark>,
}

#[derive(Clone, Copy)]
enum TrailMark {
    Choice { place: u32, at: usize },
    Slot { slot: u32, old: usize },
}

impl TrialSearch<'_> {
    /// Runs a program from position `at`, and returns the end of its first match. The remaining alternatives of that run are then
    /// dropped.
    fn run(&mut self, number: u32, mut at: usize) -> Result<Option<usize>, OutOfSteps> {
        let pattern = self.pattern;
        let floor = self.trail.len();
        let mut place = 0;
        let program = &pattern.programs[number as usize];
        loop {
            self.ops.spend(1)?;
            if self.trail.len() > TRAIL_MAX {
                return Err(OutOfSteps);
            }
            let op = program.code[place as usize];
            place += 1;
            let reached = match op {
                PatternOp::Class(class) => {
                    let next = program.read(self.text, at);
                    next.filter(|(one, _)| pattern.has(class, *one)).map(|(_, next)| next)
                }
                PatternOp::Fork(first, second) => {
                    self.trail.push(TrailMark::Choice { place: second, at });
                    place = first;
                    Some(at)
                }
                PatternOp::Jump(to) => {
                    place = to;
                    Some(at)
                }
                PatternOp::Edge(edge) => is_edge(edge, self.text, at).then_some(at),
                PatternOp::Look { program, is_negated } => {
                    (self.run(program, at)?.is_some() != is_negated).then_some(at)
                }
                PatternOp::Atomic(program) => self.run(program, at)?,
                PatternOp::Save(slot) => {
                    let old = std::mem::replace(&mut self.slots[slot as usize], at);
                    self.trail.push(TrailMark::Slot { slot, old });
                    Some(at)
                }
                PatternOp::Moved(slot) => (self.slots[slot as usize] != at).then_some(at),
                PatternOp::Again { group, any_case } => self.again(number, group, any_case, at)?,
                PatternOp::Done => {
                    let mut own = self.trail.split_off(floor);
                    self.ops.spend(own.len() / 4)?;
                    own.retain(|mark| matches!(mark, TrailMark::Slot { .. }));
                    self.trail.append(&mut own);
                    return Ok(Some(at));
                }
                // Only the linear-time matcher uses counted instructions.
                PatternOp::Counted { .. } => None,
            };
            match reached.map(|next| (place, next)).or_else(|| self.last_choice(floor)) {
                Some(next) => (place, at) = next,
                None => return Ok(None),
            }
        }
    }

    fn last_choice(&mut self, floor: usize) -> Option<(u32, usize)> {
        while self.trail.len() > floor {
            match self.trail.pop()? {
                TrailMark::Choice { place, at } => return Some((place, at)),
                TrailMark::Slot { slot, old } => self.slots[slot as usize] = old,
            }
        }
        None
    }

    /// Matches a back-reference: the text that `group` has captured must occur again at `at`. As in JavaScript, a group that has
    /// not matched counts as empty.
    fn again(
        &mut self,
        number: u32,
        group: u32,
        any_case: bool,
        at: usize,
    ) -> Result<Option<usize>, OutOfSteps> {
        let start = self.slots[2 * group as usize];
        let end = self.slots[2 * group as usize + 1];
        let wanted = self.text.get(start..end).unwrap_or_default();
        self.ops.spend(wanted.len())?;
        let (from, next) = match self.pattern.programs[number as usize].is_backward {
            true if at < wanted.len() => return Ok(None),
            true => (at - wanted.len(), at - wanted.len()),
            false => (at, at + wanted.len()),
        };
        let is_same = |found: &str| {
            found == wanted || any_case && found.to_lowercase() == wanted.to_lowercase()
        };
        Ok(self.text.get(from..from + wanted.len()).is_some_and(is_same).then_some(next))
    }
}
