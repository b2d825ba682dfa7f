//! Compiles a pattern into programs of simple instructions.
//!
//! A "program" is a list of instructions for the matchers in `scan` and `backtrack`. They count the instructions that they run as
//! "steps" against a limit, so that no pattern can take unbounded time.

use std::collections::BTreeMap;

use fancy_regex::{Assertion, Expr, LookAround};
use regex_syntax::hir::{Class, HirKind};

use super::dialect::translate;
use super::{backtrack, scan};
use crate::limits::{MAX_COMPILED_PATTERN_BYTES, MAX_PATTERN_BYTES};

/// A compiled pattern.
pub(crate) struct CountedPattern {
    /// The first program is the pattern itself. The others are the bodies of look-arounds and atomic groups.
    pub(super) programs: Vec<PatternProgram>,
    /// Sorted ranges of characters.
    classes: Vec<Box<[(char, char)]>>,
    /// The number of text positions that the backtracking matcher saves: two for each group, and one for each loop.
    pub(super) slots: usize,
    /// Only back-references and atomic groups need backtracking. All other patterns take linear time.
    backtracks: bool,
}

/// The error of a search that has reached its step limit.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct OutOfSteps;

#[derive(Default)]
pub(super) struct PatternProgram {
    pub(super) code: Vec<PatternOp>,
    /// The program reads the text from right to left.
    pub(super) is_backward: bool,
    pub(super) counters: u32,
}

#[derive(Clone, Copy)]
pub(super) enum PatternOp {
    Class(u32),
    /// Matches between `least` and `most` characters of a class.
    Counted {
        class: u32,
        counter: u32,
        least: u32,
        most: u32,
    },
    /// Continues at both of these instructions. The backtracking matcher tries the first one first.
    Fork(u32, u32),
    Jump(u32),
    Edge(Assertion),
    Look {
        program: u32,
        is_negated: bool,
    },
    Atomic(u32),
    Save(u32),
    /// Fails if the position has not advanced since it was saved in this slot. This ends a loop over an empty match.
    Moved(u32),
    Again {
        group: u32,
        any_case: bool,
    },
    Done,
}

/// The number of instructions that count as one step against the work limit of a check.
const OPS_PER_STEP: usize = 4;
/// Building a Unicode class, or folding the case of a class, is slow. So it is charged against the memory limit as this many bytes.
const WIDE_CLASS_BYTES: usize = 2048;

impl CountedPattern {
    /// Compiles a pattern, and subtracts the memory of the result from `bytes_left`.
    pub(crate) fn compile(pattern: &str, bytes_left: &mut usize) -> Result<Self, String> {
        if pattern.len() > MAX_PATTERN_BYTES {
            return Err(format!("it is longer than {MAX_PATTERN_BYTES} bytes"));
        }
        let tree = Expr::parse_tree(&translate(pattern)?).map_err(|error| match error {
            // Leave out the error's position, which refers to the translated pattern.
            fancy_regex::Error::ParseError(_, reason) => reason.to_string(),
            other => other.to_string(),
        })?;
        let made = Self { programs: Vec::new(), classes: Vec::new(), slots: 0, backtracks: false };
        let (groups, bodies, classes) = Default::default();
        let mut compiler = PatternCompiler { made, groups, bodies, classes, bytes_left };
        compiler.survey(&tree.expr);
        compiler.made.slots = 2 * (compiler.groups.len() + 1);
        compiler.program(&tree.expr, false)?;
        Ok(compiler.made)
    }

    /// Whether the pattern matches somewhere in the text. The work that this takes is subtracted from `steps`.
    pub(crate) fn is_match(&self, text: &str, steps: &mut usize) -> Result<bool, OutOfSteps> {
        let mut ops = OpsLeft(steps.saturating_mul(OPS_PER_STEP));
        let found = match self.backtracks {
            true => backtrack::is_match(self, text, &mut ops),
            false => scan::is_match(self, text, &mut ops),
        };
        *steps = if found.is_ok() { ops.0 / OPS_PER_STEP } else { 0 };
        found
    }

    pub(super) fn has(&self, class: u32, character: char) -> bool {
        let ranges = &self.classes[class as usize];
        let at = ranges.partition_point(|(_, last)| *last < character);
        ranges.get(at).is_some_and(|(first, _)| *first <= character)
    }
}

pub(super) struct OpsLeft(usize);

impl OpsLeft {
    pub(super) fn spend(&mut self, ops: usize) -> Result<(), OutOfSteps> {
        self.0 = self.0.checked_sub(ops).ok_or(OutOfSteps)?;
        Ok(())
    }
}

impl PatternProgram {
    /// The next character in the program's direction, and the position after it.
    pub(super) fn read(&self, text: &str, at: usize) -> Option<(char, usize)> {
        match self.is_backward {
            true => text[..at].chars().next_back().map(|one| (one, at - one.len_utf8())),
            false => text[at..].chars().next().map(|one| (one, at + one.len_utf8())),
        }
    }
}

pub(super) fn is_edge(edge: Assertion, text: &str, at: usize) -> bool {
    let (before, after) = text.as_bytes().split_at(at);
    let is_word = |byte: Option<&u8>| byte.is_some_and(|b| b.is_ascii_alphanumeric() || *b == b'_');
    match edge {
        Assertion::StartText => before.is_empty(),
        Assertion::EndText => after.is_empty(),
        Assertion::EndTextIgnoreTrailingNewlines { .. } => matches!(after, b"" | b"\n" | b"\r\n"),
        Assertion::StartLine { .. } | Assertion::StartLineOniguruma { .. } => {
            matches!(before.last(), None | Some(b'\n'))
        }
        Assertion::EndLine { .. } => matches!(after.first(), None | Some(b'\n')),
        Assertion::WordBoundary => is_word(before.last()) != is_word(after.first()),
        Assertion::NotWordBoundary => is_word(before.last()) == is_word(after.first()),
        Assertion::LeftWordBoundary => !is_word(before.last()) && is_word(after.first()),
        Assertion::RightWordBoundary => is_word(before.last()) && !is_word(after.first()),
        Assertion::LeftWordHalfBoundary => !is_word(before.last()),
        Assertion::RightWordHalfBoundary => !is_word(after.first()),
    }
}

/// A repetition compiles its body several times, so the tables identify a node of the syntax tree by its memory address.
struct PatternCompiler<'a> {
    made: CountedPattern,
    groups: BTreeMap<*const Expr, u32>,
    bodies: BTreeMap<(*const Expr, bool), u32>,
    classes: BTreeMap<(String, bool), u32>,
    bytes_left: &'a mut usize,
}

type Compiled<T = ()> = Result<T, String>;

impl PatternCompiler<'_> {
    /// Numbers the groups, and finds out whether the pattern needs backtracking.
    fn survey(&mut self, expr: &Expr) {
        if matches!(expr, Expr::Group(_)) {
            self.groups.insert(expr, self.groups.len() as u32 + 1);
        }
        self.made.backtracks |= matches!(expr, Expr::Backref { .. } | Expr::AtomicGroup(_));
        expr.children_iter().for_each(|child| self.survey(child));
    }

    fn program(&mut self, body: &Expr, is_backward: bool) -> Compiled<u32> {
        if let Some(known) = self.bodies.get(&(body, is_backward)) {
            return Ok(*known);
        }
        let number = self.made.programs.len();
        self.made.programs.push(PatternProgram::default());
        let mut program = PatternProgram { is_backward, ..PatternProgram::default() };
        self.hold(size_of::<Self>())?;
        self.emit(&mut program, body)?;
        program.code.push(PatternOp::Done);
        program.code.shrink_to_fit();
        self.made.programs[number] = program;
        self.bodies.insert((body, is_backward), number as u32);
        Ok(number as u32)
    }

    /// Each call also accounts for the two instructions that an alternation or a loop puts around the expression.
    fn emit(&mut self, to: &mut PatternProgram, expr: &Expr) -> Compiled {
        self.hold(2 * size_of::<PatternOp>())?;
        if let Some(class) = self.single_class(expr)? {
            to.code.push(PatternOp::Class(class));
            return Ok(());
        }
        match expr {
            Expr::Empty | Expr::KeepOut => {}
            Expr::Assertion(edge) => to.code.push(PatternOp::Edge(*edge)),
            Expr::Literal { val, casei } => {
                let letter = |one: char| Expr::Literal { val: one.into(), casei: *casei };
                self.sequence(to, &val.chars().map(letter).collect::<Vec<_>>())?;
            }
            Expr::GeneralNewline { .. } => {
                let spelled = Expr::parse_tree(r"\r\n|[\n-\r\x{85}\x{2028}\x{2029}]");
                self.emit(to, &spelled.map_err(|error| error.to_string())?.expr)?;
            }
            Expr::Concat(parts) => self.sequence(to, parts)?,
            Expr::Alt(branches) => self.choice(to, branches)?,
            Expr::Group(body) if self.made.backtracks => {
                let first = 2 * self.groups.get(&std::ptr::from_ref(expr)).copied().unwrap_or(0);
                to.code.push(PatternOp::Save(first + u32::from(to.is_backward)));
                self.emit(to, body)?;
                to.code.push(PatternOp::Save(first + u32::from(!to.is_backward)));
            }
            Expr::Group(body) => self.emit(to, body)?,
            Expr::LookAround(body, kind) => {
                let is_behind = matches!(kind, LookAround::LookBehind | LookAround::LookBehindNeg);
                let is_negated =
                    matches!(kind, LookAround::LookAheadNeg | LookAround::LookBehindNeg);
                // The backtracking matcher reads away from the look-around's position. The linear-time matcher reads towards it.
                let program = self.program(body, is_behind == self.made.backtracks)?;
                to.code.push(PatternOp::Look { program, is_negated });
            }
            Expr::AtomicGroup(body) => {
                let program = self.program(body, to.is_backward)?;
                to.code.push(PatternOp::Atomic(program));
            }
            Expr::Repeat { child, lo, hi, greedy } => {
                self.repeat(to, child, (*lo, *hi), *greedy)?
            }
            Expr::Backref { group, casei } if (1..=self.groups.len()).contains(group) => {
                to.code.push(PatternOp::Again { group: *group as u32, any_case: *casei });
            }
            Expr::Backref { group, .. } => return Err(format!("it has no group {group}")),
            _ => return Err("it has a construct that neither JavaScript nor Java knows".to_owned()),
        }
        Ok(())
    }

    fn sequence(&mut self, to: &mut PatternProgram, parts: &[Expr]) -> Compiled {
        match to.is_backward {
            true => parts.iter().rev().try_for_each(|part| self.emit(to, part)),
            false => parts.iter().try_for_each(|part| self.emit(to, part)),
        }
    }

    fn choice(&mut self, to: &mut PatternProgram, branches: &[Expr]) -> Compiled {
        let Some((last, others)) = branches.split_last() else { return Ok(()) };
        let mut exits = Vec::new();
        for branch in others {
            let fork = to.reserve();
            self.emit(to, branch)?;
            exits.push(to.reserve());
            to.fork_past_end(fork, true);
        }
        self.emit(to, last)?;
        let end = to.code.len() as u32;
        exits.into_iter().for_each(|exit| to.code[exit] = PatternOp::Jump(end));
        Ok(())
    }

    fn repeat(
        &mut self,
        to: &mut PatternProgram,
        body: &Expr,
        (least, most): (usize, usize),
        is_greedy: bool,
    ) -> Compiled {
        if least > most {
            return Err("a count runs backwards".to_owned());
        }
        let is_endless = most == usize::MAX;
        let bounded = if is_endless { least } else { most };
        match self.single_class(body)? {
            Some(class) if bounded > 1 && !self.made.backtracks => {
                let [least, most] = [least, bounded].map(|n| u32::try_from(n).unwrap_or(u32::MAX));
                to.code.push(PatternOp::Counted { class, counter: to.counters, least, most });
                to.counters += 1;
            }
            _ => {
                let mut forks = Vec::new();
                for count in 0..bounded {
                    forks.extend((count >= least).then(|| to.reserve()));
                    self.emit(to, body)?;
                }
                forks.into_iter().for_each(|fork| to.fork_past_end(fork, is_greedy));
            }
        }
        if is_endless {
            let fork = to.reserve();
            let slot = self.made.slots as u32;
            self.made.slots += 1;
            self.hold(2 * size_of::<PatternOp>())?;
            to.code.extend(self.made.backtracks.then_some(PatternOp::Save(slot)));
            self.emit(to, body)?;
            to.code.extend(self.made.backtracks.then_some(PatternOp::Moved(slot)));
            to.code.push(PatternOp::Jump(fork as u32));
            to.fork_past_end(fork, is_greedy);
        }
        Ok(())
    }

    /// The class of an expression that matches exactly one character.
    fn single_class(&mut self, expr: &Expr) -> Compiled<Option<u32>> {
        let key = match expr {
            Expr::Any { newline, .. } => (if *newline { "(?s:.)" } else { "." }.to_owned(), false),
            Expr::Delegate { inner, casei } => (inner.clone(), *casei),
            Expr::Literal { val, casei } if val.chars().count() == 1 => {
                (regex_syntax::escape(val), *casei)
            }
            Expr::Group(body) if !self.made.backtracks => return self.single_class(body),
            _ => return Ok(None),
        };
        self.hold(key.0.len() / 64)?;
        if let Some(known) = self.classes.get(&key) {
            return Ok(Some(*known));
        }
        let folds = key.1 && matches!(expr, Expr::Delegate { .. });
        let wide =
            key.0.matches(r"\p").count() + if folds { 4 * key.0.matches('[').count() } else { 0 };
        self.hold(wide * WIDE_CLASS_BYTES)?;
        let ranges = ranges_of(&key.0, key.1)?;
        self.hold(size_of_val(&*ranges) + 32)?;
        self.made.classes.push(ranges);
        Ok(Some(*self.classes.entry(key).or_insert(self.made.classes.len() as u32 - 1)))
    }

    fn hold(&mut self, bytes: usize) -> Compiled {
        let left = self.bytes_left.checked_sub(bytes);
        *self.bytes_left = left.unwrap_or(0);
        left.map(drop).ok_or_else(|| {
            format!(
                "the schema's patterns take over {MAX_COMPILED_PATTERN_BYTES} bytes: repeat groups less often"
            )
        })
    }
}

impl PatternProgram {
    /// Adds a placeholder for an instruction whose jump target is not known yet, and returns its index.
    fn reserve(&mut self) -> usize {
        self.code.push(PatternOp::Done);
        self.code.len() - 1
    }

    fn fork_past_end(&mut self, at: usize, prefers_next: bool) {
        let next = at as u32 + 1;
        let end = self.code.len() as u32;
        self.code[at] =
            if prefers_next { PatternOp::Fork(next, end) } else { PatternOp::Fork(end, next) };
    }
}

fn ranges_of(class: &str, any_case: bool) -> Compiled<Box<[(char, char)]>> {
    let mut parser = regex_syntax::ParserBuilder::new().case_insensitive(any_case).build();
    let parsed = parser.parse(class).map_err(|error| match error {
        regex_syntax::Error::Parse(error) => error.kind().to_string(),
        regex_syntax::Error::Translate(error) => error.kind().to_string(),
        other => other.to_string(),
    })?;
    Ok(match parsed.kind() {
        HirKind::Class(Class::Unicode(class)) => {
            class.iter().map(|range| (range.start(), range.end())).collect()
        }
        // This is how `regex-syntax` represents a class without members.
        HirKind::Class(Class::Bytes(class)) => {
            class.iter().map(|range| (range.start().into(), range.end().into())).collect()
        }
        HirKind::Literal(one) => String::from_utf8_lossy(&one.0).chars().map(|c| (c, c)).collect(),
        _ => return Err(format!("{class} is no class of characters")),
    })
}
