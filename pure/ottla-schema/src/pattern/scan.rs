//! Matches a regular expression in linear time by simulating its NFA. It reads the text once for each compiled program (the
//! pattern, and each look-around), and follows all alternatives at the same time.
//!
//! A "choice" is one NFA thread. A "tick" numbers a position in the text.

use std::collections::VecDeque;

use fancy_regex::Assertion;

use super::program::{CountedPattern, OpsLeft, OutOfSteps, PatternOp, PatternProgram, is_edge};

/// The cost, in instructions, of one more entry in the counter of a repetition. Charging it bounds the memory of the counters.
const COUNTER_ENTRY_OPS: usize = 16;

pub(super) fn is_match(
    pattern: &CountedPattern,
    text: &str,
    ops: &mut OpsLeft,
) -> Result<bool, OutOfSteps> {
    ops.spend(pattern.programs.len())?;
    let mut search = PatternSearch { pattern, text, ops, ends: Vec::new() };
    let mut is_found = false;
    search.scan(&pattern.programs[0], &mut |_| {
        is_found = true;
        false
    })?;
    Ok(is_found)
}

struct PatternSearch<'a> {
    pattern: &'a CountedPattern,
    text: &'a str,
    ops: &'a mut OpsLeft,
    /// For the body of each look-around, a bit set of the text positions at which a match of that body ends. It is computed when
    /// first needed.
    ends: Vec<Vec<u64>>,
}

/// The NFA threads that are alive at one position of the text.
struct LiveChoices {
    /// The instructions that still have to be followed at this position of the text.
    pending: Vec<u32>,
    /// The instructions that wait to read the next character.
    waiting: Vec<u32>,
    /// The last tick at which each instruction was followed.
    followed: Vec<u32>,
    /// For each counted repetition of a class, the ticks at which NFA threads have entered it, oldest first.
    counters: Vec<VecDeque<u32>>,
    /// One more than the number of characters read.
    tick: u32,
}

impl PatternSearch<'_> {
    /// Calls `found` with each place where a match ends, while it returns true. A match may begin anywhere.
    fn scan(
        &mut self,
        program: &PatternProgram,
        found: &mut dyn FnMut(usize) -> bool,
    ) -> Result<(), OutOfSteps> {
        self.ops.spend(program.code.len() / 16 + program.counters as usize)?;
        let mut live = LiveChoices {
            pending: Vec::new(),
            waiting: Vec::new(),
            followed: vec![0; program.code.len()],
            counters: vec![VecDeque::new(); program.counters as usize],
            tick: 1,
        };
        let is_anchored = !program.is_backward
            && matches!(program.code[0], PatternOp::Edge(Assertion::StartText));
        let mut at = if program.is_backward { self.text.len() } else { 0 };
        loop {
            live.pending.extend((at == 0 || !is_anchored).then_some(0));
            if self.follow(program, &mut live, at)? && !found(at) {
                return Ok(());
            }
            let is_over = is_anchored && live.waiting.is_empty();
            let Some((character, next)) = program.read(self.text, at).filter(|_| !is_over) else {
                return Ok(());
            };
            self.ops.spend(live.waiting.len())?;
            live.take(self.pattern, program, character);
            at = next;
        }
    }

    /// Follows the instructions that read nothing. Returns whether a match ends here.
    fn follow(
        &mut self,
        program: &PatternProgram,
        live: &mut LiveChoices,
        at: usize,
    ) -> Result<bool, OutOfSteps> {
        let mut is_done = false;
        while let Some(place) = live.pending.pop() {
            self.ops.spend(1)?;
            if std::mem::replace(&mut live.followed[place as usize], live.tick) == live.tick {
                continue;
            }
            let passes = match program.code[place as usize] {
                PatternOp::Class(_) => {
                    live.waiting.push(place);
                    false
                }
                PatternOp::Counted { counter, least, .. } => {
                    let entries = &mut live.counters[counter as usize];
                    match entries.is_empty() {
                        true => live.waiting.push(place),
                        false => self.ops.spend(COUNTER_ENTRY_OPS)?,
                    }
                    entries.push_back(live.tick);
                    least == 0
                }
                PatternOp::Fork(one, other) => {
                    live.pending.extend([one, other]);
                    false
                }
                PatternOp::Jump(to) => {
                    live.pending.push(to);
                    false
                }
                PatternOp::Edge(edge) => is_edge(edge, self.text, at),
                PatternOp::Look { program, is_negated } => {
                    self.ends_at(program as usize, at)? != is_negated
                }
                PatternOp::Done => {
                    is_done = true;
                    false
                }
                // These instructions occur only in patterns that use the backtracking matcher.
                PatternOp::Atomic(_)
                | PatternOp::Save(_)
                | PatternOp::Moved(_)
                | PatternOp::Again { .. } => false,
            };
            live.pending.extend(passes.then_some(place + 1));
        }
        Ok(is_done)
    }

    fn ends_at(&mut self, body: usize, at: usize) -> Result<bool, OutOfSteps> {
        self.ends.resize(self.pattern.programs.len(), Vec::new());
        if self.ends[body].is_empty() {
            self.ops.spend(self.text.len())?;
            let mut ends = vec![0; self.text.len() / 64 + 1];
            self.scan(&self.pattern.programs[body], &mut |end| {
                ends[end / 64] |= 1 << (end % 64);
                true
            })?;
            self.ends[body] = ends;
        }
        Ok(self.ends[body][at / 64] & 1 << (at % 64) != 0)
    }
}

impl LiveChoices {
    fn take(&mut self, pattern: &CountedPattern, program: &PatternProgram, character: char) {
        self.tick += 1;
        let LiveChoices { pending, waiting, counters, tick, .. } = self;
        waiting.retain(|place| match program.code[*place as usize] {
            PatternOp::Counted { class, counter, least, most } => {
                let entries = &mut counters[counter as usize];
                if !pattern.has(class, character) {
                    entries.clear();
                }
                if entries.front().is_some_and(|entered| *tick - entered > most) {
                    entries.pop_front();
                }
                let is_enough = entries.front().is_some_and(|entered| *tick - entered >= least);
                pending.extend(is_enough.then_some(place + 1));
                !entries.is_empty()
            }
            PatternOp::Class(class) => {
                pending.extend(pattern.has(class, character).then_some(place + 1));
                false
            }
            _ => false,
        });
    }
}
