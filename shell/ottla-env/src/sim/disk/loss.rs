//! What a simulated power cut loses: a plan as plain data, and the random choices that carry it out.

use crate::sim::random::Random;

/// Decides what happens to data that is not durable.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LossPlan {
    keep: KeptWrites,
    in_flight: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum KeptWrites {
    /// The process died, but the page cache survives.
    All,
    /// Only durable data survives.
    Nothing,
    /// The seed decides what survives.
    Some { seed: u64 },
}

impl LossPlan {
    /// The process dies and the machine keeps running: nothing is lost.
    pub fn kill() -> LossPlan {
        LossPlan { keep: KeptWrites::All, in_flight: false }
    }

    /// Everything that is not durable is lost.
    pub fn lose_all() -> LossPlan {
        LossPlan { keep: KeptWrites::Nothing, in_flight: false }
    }

    /// The seed decides which unsynced data survives: any subset of pages and sectors, any length,
    /// and any prefix of the changes to names.
    pub fn seeded(seed: u64) -> LossPlan {
        LossPlan { keep: KeptWrites::Some { seed }, in_flight: false }
    }

    /// Makes the power fail during the next change to the disk, so that a part of that change may survive too.
    pub fn in_flight(self) -> LossPlan {
        LossPlan { in_flight: true, ..self }
    }

    pub(super) fn is_in_flight(&self) -> bool {
        self.in_flight
    }

    pub(super) fn keeps_all(&self) -> bool {
        self.keep == KeptWrites::All
    }

    pub(super) fn choices(&self) -> LossChance {
        match self.keep {
            KeptWrites::All => LossChance {
                random: Random::new(0),
                data: 100,
                latest: true,
                names: SurvivingNames::All,
            },
            KeptWrites::Nothing => LossChance {
                random: Random::new(0),
                data: 0,
                latest: true,
                names: SurvivingNames::None,
            },
            KeptWrites::Some { seed } => LossChance::seeded(seed),
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum SurvivingNames {
    All,
    None,
    Some,
}

/// The random choices of one power cut.
pub(super) struct LossChance {
    random: Random,
    /// Percentage of unsynced pages that survive.
    data: u64,
    /// Only the latest version of a page can survive, and only whole.
    latest: bool,
    names: SurvivingNames,
}

impl LossChance {
    /// Draws a rate of loss for this power cut, from no pages to all pages, and whether unsynced changes of file names survive.
    /// With one fixed rate, extreme cases such as the loss of all but one of a hundred pages would never occur.
    fn seeded(seed: u64) -> LossChance {
        let mut random = Random::new(seed);
        let data = [0, 10, 50, 90, 100][random.index(5)];
        let latest = random.chance(25);
        let names =
            [SurvivingNames::All, SurvivingNames::None, SurvivingNames::Some, SurvivingNames::Some]
                [random.index(4)];
        LossChance { random, data, latest, names }
    }

    pub(super) fn pick_len(&mut self, durable: u64, lens: &[u64]) -> u64 {
        let Some(last) = lens.last() else { return durable };
        if self.data == 100 && self.latest {
            return *last;
        }
        if self.data == 0 {
            return durable;
        }
        match self.random.index(lens.len() + 2) {
            0 => durable,
            index if index <= lens.len() => lens[index - 1],
            _ => *last,
        }
    }

    pub(super) fn pick_version(&mut self, versions: usize) -> Option<usize> {
        if versions == 0 || !self.random.chance(self.data) {
            return None;
        }
        let back = if self.latest { 0 } else { self.random.index(versions) };
        Some(versions - 1 - back)
    }

    pub(super) fn tears(&mut self) -> bool {
        !self.latest && self.random.chance(40)
    }

    pub(super) fn sector_survives(&mut self) -> bool {
        self.random.chance(50)
    }

    /// How many of the unsynced changes to names survive, counted from the oldest.
    pub(super) fn pick_names(&mut self, changes: usize) -> usize {
        match self.names {
            SurvivingNames::All => changes,
            SurvivingNames::None => 0,
            SurvivingNames::Some => self.random.index(changes + 1),
        }
    }
}
