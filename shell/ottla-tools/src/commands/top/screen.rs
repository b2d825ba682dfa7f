//! Lays out the dashboard of `ottla top` on the screen, and handles key presses.

use ratatui_core::buffer::Buffer;
use ratatui_core::layout::Constraint::{Fill, Length};
use ratatui_core::layout::{Layout, Rect};
use ratatui_core::style::{Style, Stylize};
use ratatui_core::symbols::bar;
use ratatui_core::text::{Line, Span};
use ratatui_core::widgets::Widget;

use super::board::{Dashboard, DashboardTable, TextTone, byte_rate};
use crate::output::escape_control;

/// The tab and the scroll position that the user has chosen.
#[derive(Debug, Default)]
pub(super) struct ScreenSelection {
    /// The selected tab. Tab 0 shows the first rows of all tables, and any other tab shows only the table with that number.
    tab: usize,
    first_row: usize,
}

const TABS: usize = 5;
const PAGE_ROWS: isize = 20;
const GAP: u16 = 2;
/// On a screen narrower than this, a table with more than `NARROW_COLUMNS_MAX` columns shows only its first column and its last
/// two.
const NARROW: u16 = 72;
const NARROW_COLUMNS_MAX: usize = 5;
/// Limit for the width of a column.
const WIDTH_MAX: usize = 60;

impl ScreenSelection {
    /// Handles the typed keys. Returns false if they end the program.
    pub(super) fn press(&mut self, mut typed: &[u8]) -> bool {
        while !typed.is_empty() {
            let length = match typed {
                [0x1b, b'[' | b'O', rest @ ..] => {
                    3 + rest.iter().take_while(|byte| **byte < b'@').count()
                }
                _ => 1,
            };
            let (key, rest) = typed.split_at(length.min(typed.len()));
            let (tab, rows) = match key {
                b"q" | b"\x03" | b"\x04" | b"\x1b" => return false,
                b"\t" | b"l" | [0x1b, _, b'C'] => (self.tab + 1, 0),
                b"h" | [0x1b, _, b'D' | b'Z'] => (self.tab + TABS - 1, 0),
                [digit @ b'1'..=b'5'] => (usize::from(digit - b'1'), 0),
                b"j" | [0x1b, _, b'B'] => (self.tab, 1),
                b"k" | [0x1b, _, b'A'] => (self.tab, -1),
                b" " | b"\x1b[6~" => (self.tab, PAGE_ROWS),
                b"\x1b[5~" => (self.tab, -PAGE_ROWS),
                _ => (self.tab, 0),
            };
            let from = if tab == self.tab { self.first_row } else { 0 };
            (self.tab, self.first_row, typed) =
                (tab % TABS, from.saturating_add_signed(rows), rest);
        }
        true
    }

    pub(super) fn draw(&mut self, board: &Dashboard, buffer: &mut Buffer) {
        let warnings = board.warnings.len().min(3) as u16;
        let heights = [Length(2), Length(warnings), Length(3), Fill(1), Length(1)];
        let [head, warned, plots, body, foot] = Layout::vertical(heights).areas(buffer.area);
        let title = format!(" {}  ", escape_control(&board.title));
        let lines = [
            Line::from_iter([
                " ottla top ".bold().reversed(),
                title.dim(),
                board.totals.as_str().bold(),
            ]),
            Line::styled(escape_control(&board.health), style(board.tone)),
        ];
        lines.iter().zip(head.rows()).for_each(|(line, row)| line.render(row, buffer));
        for (text, row) in board.warnings.iter().zip(warned.rows()) {
            Line::styled(escape_control(text), style(TextTone::Doubtful)).render(row, buffer);
        }
        for (at, row) in (0..2).zip(plots.rows()) {
            plot(board, at, row.width).render(row, buffer);
        }
        match self.tab.checked_sub(1).and_then(|at| board.lists.get(at)) {
            Some(list) => {
                let fitting = usize::from(body.height.saturating_sub(1));
                self.first_row = self.first_row.min(list.rows.len().saturating_sub(fitting));
                table(list, self.first_row, body, buffer);
            }
            None => all_lists(board, body, buffer),
        }
        let names = board.lists.iter().map(|list| format!("{} ({})", list.name, list.rows.len()));
        let tabs = std::iter::once("all".to_owned()).chain(names).enumerate().map(|(at, name)| {
            let tab = Span::raw(format!(" {} {name} ", at + 1));
            if at == self.tab { tab.reversed() } else { tab }
        });
        Line::from_iter(tabs.chain([" ↑↓  q quit".dim()])).render(foot, buffer);
    }
}

/// Draws the first rows of all tables. The space that short tables do not need goes to the long ones.
fn all_lists(board: &Dashboard, mut area: Rect, buffer: &mut Buffer) {
    let heights = |rows_max: usize| {
        board.lists.iter().map(move |list| list.rows.len().clamp(1, rows_max) + 2)
    };
    let room = usize::from(area.height);
    let rows_max = (1..room).take_while(|rows| heights(*rows).sum::<usize>() <= room).last();
    for (list, height) in board.lists.iter().zip(heights(rows_max.unwrap_or(1))) {
        let height = area.height.min(height as u16);
        table(list, 0, Rect { height: height.saturating_sub(1), ..area }, buffer);
        area = Rect { y: area.y + height, height: area.height - height, ..area };
    }
}

fn table(list: &DashboardTable, first_row: usize, area: Rect, buffer: &mut Buffer) {
    let rows = list.rows.iter().skip(first_row).take(usize::from(area.height.saturating_sub(1)));
    let header =
        (list.header.iter().map(|name| Span::raw(*name)).collect(), Style::new().cyan().bold());
    let rows = rows.map(|row| {
        (row.cells.iter().map(|cell| Span::raw(escape_control(cell))).collect(), style(row.tone))
    });
    let lines: Vec<(Vec<Span<'_>>, Style)> = std::iter::once(header).chain(rows).collect();
    let widths = (0..list.header.len()).map(|at| {
        let width = lines.iter().map(|(cells, _)| cells[at].width()).max().unwrap_or(0);
        // Columns of numbers have a minimum width, so that the layout does not shift when the numbers change.
        let least = if at < list.text_columns {
            0
        } else if list.header[at].len() <= 3 {
            8
        } else {
            6
        };
        width.clamp(least, WIDTH_MAX) as u16
    });
    let mut widths: Vec<u16> = widths.collect();
    if area.width < NARROW && widths.len() > NARROW_COLUMNS_MAX {
        let last_two = widths.len() - 2;
        widths[1..last_two].fill(0);
    }
    let widths = fitted(&widths, list.text_columns, area.width);
    let columns = Layout::horizontal(widths).split(area);
    for ((cells, style), row) in lines.into_iter().zip(area.rows()) {
        for (at, (cell, column)) in cells.into_iter().zip(columns.iter()).enumerate() {
            let line = Line::from(cell).style(style);
            let line = if at < list.text_columns { line } else { line.right_aligned() };
            let width = column.width.saturating_sub(GAP);
            line.render(Rect { y: row.y, height: 1, width, ..*column }, buffer);
        }
    }
    if let Some(row) = area.rows().nth(1).filter(|_| list.rows.is_empty()) {
        format!("no {}", list.name).dim().render(row, buffer);
    }
}

/// Returns the column widths, including the space between columns. The widest text columns are shortened until all fit in `room`.
fn fitted(wanted: &[u16], text_columns: usize, room: u16) -> Vec<u16> {
    let (texts, numbers) = wanted.split_at(text_columns);
    let widths = |text_max: u16| {
        let all = texts.iter().map(move |text| text_max.min(*text)).chain(numbers.iter().copied());
        all.map(|width| if width == 0 { 0 } else { width + GAP })
    };
    let fits = |text_max: &u16| widths(*text_max).sum::<u16>() <= room;
    widths((1..=WIDTH_MAX as u16).rev().find(fits).unwrap_or(1)).collect()
}

/// One line of bars, with the newest at the right.
fn plot(board: &Dashboard, at: usize, width: u16) -> Line<'static> {
    const LABELS_WIDTH: u16 = 20;
    let bar::Set {
        one_eighth,
        one_quarter,
        three_eighths,
        half,
        five_eighths,
        three_quarters,
        seven_eighths,
        ..
    } = bar::NINE_LEVELS;
    let bars =
        [one_eighth, one_quarter, three_eighths, half, five_eighths, three_quarters, seven_eighths];
    let first = board.history.len().saturating_sub(usize::from(width.saturating_sub(LABELS_WIDTH)));
    let values = || board.history[first..].iter().map(|rates| rates[at]);
    let peak = values().fold(0.0, f64::max);
    let bars: String =
        values().map(|value| bars[(value / peak.max(1.0) * 6.0).round() as usize]).collect();
    let bars = if at == 0 { bars.cyan() } else { bars.magenta() };
    Line::from_iter([["in  ", "out "][at].dim(), bars, format!(" peak {}", byte_rate(peak)).dim()])
}

fn style(tone: TextTone) -> Style {
    match tone {
        TextTone::Plain => Style::new(),
        TextTone::Idle => Style::new().dim(),
        TextTone::Good => Style::new().green(),
        TextTone::Doubtful => Style::new().yellow(),
        TextTone::Bad => Style::new().red().bold(),
    }
}

#[cfg(test)]
mod tests {
    use super::super::board::DashboardRow;
    use super::*;

    fn drawn(choice: &mut ScreenSelection, width: u16, height: u16) -> Vec<String> {
        let row = |at: usize| DashboardRow {
            cells: vec![format!("\u{1b}[2J{at}{}", "-".repeat(99)), at.to_string()],
            tone: TextTone::Plain,
        };
        let rows = (0..100_usize).map(row).collect();
        let list =
            DashboardTable { name: "topics", header: &["TOPIC", "IN"], text_columns: 1, rows };
        let board =
            Dashboard { lists: vec![list], history: vec![[0.0, 9.0]; 50], ..Default::default() };
        let mut buffer = Buffer::empty(Rect::new(0, 0, width, height));
        choice.draw(&board, &mut buffer);
        let rows = buffer.content.chunks(usize::from(width.max(1)));
        rows.map(|row| row.iter().map(|cell| cell.symbol()).collect()).collect()
    }

    #[test]
    fn a_name_steers_nothing_and_gives_way_to_numbers() {
        let mut choice = ScreenSelection::default();
        assert!(choice.press(b"2\x1b[6~\x1b[Bx"));
        assert_eq!(
            drawn(&mut choice, 26, 9)[6..8],
            [r"\u001b[2J21---        21  ", r"\u001b[2J22---        22  "]
        );
        assert!(choice.press(&[b' '; 9]));
        assert!(drawn(&mut choice, 26, 9)[7].ends_with(" 99  "));
        assert!(!choice.press(b"jq"));
    }

    #[test]
    fn every_size_can_be_drawn() {
        for (tab, width, height) in (0..2 * 4 * 9).map(|at| (at % 2, at / 2 % 4 * 7, at / 8)) {
            let mut choice = ScreenSelection { tab: usize::from(tab), first_row: 0 };
            assert_eq!(drawn(&mut choice, width, height).len(), usize::from(height * width.min(1)));
        }
    }
}
