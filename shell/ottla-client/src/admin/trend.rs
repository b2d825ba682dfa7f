//! Computes the trend of each group from a series of lag snapshots (surveys): whether its lag grows, and how fast it reads.

use std::collections::{BTreeMap, VecDeque};

use ottla_protocol::Str;
use ottla_trees::CollectTree;

use super::{GroupOverview, GroupSurvey, PartitionLag};

/// The number of surveys that are kept.
const POINTS_MAX: usize = 30;
/// The minimum time that a series of surveys must span. Consumers commit every five seconds, so a shorter series would show only
/// that rhythm.
const SPAN_MIN_MS: i64 = 8_000;

/// The trends of the groups that were in the last survey.
#[derive(Debug, Default, Clone)]
pub struct GroupTrends {
    courses: BTreeMap<Str, GroupCourse>,
}

/// The last surveys of one group.
#[derive(Debug, Default, Clone)]
pub struct GroupCourse {
    points: VecDeque<CoursePoint>,
    /// For each topic, in order, the recent progress of its offsets.
    topics: Vec<TopicProgress>,
}

#[derive(Debug, Clone, Copy)]
struct TopicProgress {
    sum: i64,
    /// The growth of `sum`. Older growth counts less with each survey.
    recent: f64,
}

#[derive(Debug, Clone, Copy)]
struct CoursePoint {
    at_ms: i64,
    lag: i64,
    /// The sum of the topic's committed offsets.
    sum: i64,
    /// The number of partitions in `sum`. Sums over different partitions cannot be compared.
    partitions: usize,
    /// The records in partitions without a committed offset. They are not in `lag`.
    uncommitted: i64,
}

impl GroupTrends {
    /// Adds a survey, and forgets the groups that are not in it. `at_ms` is on any steady clock.
    pub fn add(&mut self, survey: &GroupSurvey, at_ms: i64) {
        let mut earlier = std::mem::take(&mut self.courses);
        let courses = survey.groups.iter().filter_map(|group| {
            let point = CoursePoint::of(group, at_ms)?;
            // Copy the name, because the survey's string would keep a whole response buffer alive.
            let known = earlier.remove_entry(&group.listing.group);
            let (name, mut course) =
                known.unwrap_or_else(|| (group.listing.group.detach(), GroupCourse::default()));
            course.add(point);
            course.add_topics(group);
            Some((name, course))
        });
        self.courses = courses.collect_map();
    }

    /// The trend of a group. `None` if its lag is unknown.
    pub fn of(&self, group: &str) -> Option<&GroupCourse> {
        self.courses.get(group)
    }
}

impl CoursePoint {
    fn of(group: &GroupOverview, at_ms: i64) -> Option<CoursePoint> {
        let known = || group.partitions.iter().filter(|row| row.end.is_some());
        let offsets = || known().filter_map(PartitionLag::position);
        let sum = offsets().fold(0, i64::saturating_add);
        let uncommitted = group.uncommitted();
        let lag = group.lag().or((uncommitted > 0).then_some(0))?;
        Some(CoursePoint { at_ms, lag, sum, partitions: offsets().count(), uncommitted })
    }
}

impl GroupCourse {
    fn add(&mut self, point: CoursePoint) {
        let breaks =
            |last: &CoursePoint| last.partitions != point.partitions || last.sum > point.sum;
        if self.points.back().is_some_and(breaks) {
            self.points.clear();
        }
        if self.points.len() == POINTS_MAX {
            self.points.pop_front();
        }
        self.points.push_back(point);
    }

    fn add_topics(&mut self, group: &GroupOverview) {
        const KEPT: f64 = 0.9;
        let earlier = std::mem::take(&mut self.topics);
        let is_comparable = self.points.len() > 1 && earlier.len() == group.topics().count();
        let topics = group.topics().enumerate().map(|(at, (_, rows))| {
            let offsets = rows.iter().filter_map(PartitionLag::position);
            let sum = offsets.fold(0, i64::saturating_add);
            let before = earlier.get(at).filter(|_| is_comparable);
            let recent =
                before.map_or(0.0, |one| one.recent * KEPT + (sum - one.sum).max(0) as f64);
            TopicProgress { sum, recent }
        });
        self.topics = topics.collect();
    }

    /// [`GroupCourse::read_rate`], divided among [`GroupOverview::topics`] of the last survey.
    pub fn topic_rates(&self) -> impl Iterator<Item = Option<f64>> {
        let rate = self.read_rate();
        let all = self.topics.iter().map(|one| one.recent).sum::<f64>();
        self.topics.iter().map(move |one| Some(rate? * one.recent / all.max(f64::MIN_POSITIVE)))
    }

    /// The lag in records, the oldest first.
    pub fn lags(&self) -> impl Iterator<Item = i64> {
        self.points.iter().map(|point| point.lag)
    }

    /// The number of records that the group commits per second. `None` while the series is too short.
    pub fn read_rate(&self) -> Option<f64> {
        let (first, last) = self.span()?;
        // Measure from one commit to another, so that the commit interval does not distort the rate.
        let pairs = self.points.iter().zip(self.points.iter().skip(1));
        let mut commits = pairs.filter(|(one, next)| one.sum != next.sum).map(|(_, next)| next);
        let (first, last) = match (commits.next(), commits.next_back()) {
            (Some(from), Some(to)) if last.at_ms - to.at_ms < SPAN_MIN_MS => (from, to),
            _ => (first, last),
        };
        Some((last.sum - first.sum) as f64 * 1e3 / (last.at_ms - first.at_ms).max(1) as f64)
    }

    /// "caught up", "stalled", "growing", "shrinking" or "steady". `None` while the series is too short, and while the group
    /// has no lag but in partitions where it is unknown.
    pub fn verdict(&self) -> Option<&'static str> {
        let (first, last) = self.points.front().zip(self.points.back())?;
        // A consumer may have skipped the old records of a partition. But it commits soon after new ones arrive, unless it is stuck.
        let mut earlier =
            self.points.iter().filter(|point| last.at_ms - point.at_ms >= SPAN_MIN_MS);
        if earlier.any(|point| point.uncommitted > first.uncommitted) {
            return Some("stalled");
        }
        if last.lag == 0 {
            return (last.uncommitted == 0).then_some("caught up");
        }
        self.span()?;
        // The lag rises and falls with each commit. So it counts as growing or shrinking only if the values in the two halves of
        // the series do not overlap.
        let half = self.points.len() / 2;
        let early = || self.lags().take(half);
        let late = || self.lags().skip(half);
        Some(if first.sum == last.sum && first.lag > 0 {
            "stalled"
        } else if late().min() > early().max() {
            "growing"
        } else if late().max() < early().min() {
            "shrinking"
        } else {
            "steady"
        })
    }

    fn span(&self) -> Option<(&CoursePoint, &CoursePoint)> {
        let (first, last) = self.points.front().zip(self.points.back())?;
        (last.at_ms - first.at_ms >= SPAN_MIN_MS).then_some((first, last))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Simulates a group that commits every five seconds on a topic that gets 100 records a second. Returns its verdict and its
    /// read rate.
    fn course(seconds: i64, lag: i64, read_rate: i64) -> (Option<&'static str>, Option<f64>) {
        let mut course = GroupCourse::default();
        for second in 0..seconds {
            let sum = second / 5 * 5 * read_rate;
            let lag = lag + second * 100 - sum;
            course.add(CoursePoint {
                at_ms: second * 1000,
                lag,
                sum,
                partitions: 1,
                uncommitted: 0,
            });
        }
        (course.verdict(), course.read_rate())
    }

    #[test]
    fn a_group_stalls_if_it_never_commits_in_a_partition_that_grows() {
        let verdict = |growth: i64| {
            let mut course = GroupCourse::default();
            for second in 0..12 {
                let uncommitted = 300 + second * growth;
                course.add(CoursePoint {
                    at_ms: second * 1000,
                    lag: 0,
                    sum: 1,
                    partitions: 1,
                    uncommitted,
                });
            }
            course.verdict()
        };
        assert_eq!([verdict(0), verdict(1)], [None, Some("stalled")]);
    }

    #[test]
    fn the_rhythm_of_commits_is_no_trend() {
        for seconds in 12..70 {
            assert_eq!(course(seconds, 10, 100), (Some("steady"), Some(100.0)), "{seconds}");
        }
        assert_eq!(course(5, 10, 100), (None, None));
        assert_eq!(course(30, 10, 0), (Some("stalled"), Some(0.0)));
        assert_eq!(course(30, 10, 10), (Some("growing"), Some(10.0)));
        assert_eq!(course(30, 90_000, 900), (Some("shrinking"), Some(900.0)));
    }
}
