//! The terminal as a screen. Ratatui's own backend would bring crossterm's event loop, which `ottla top` does not need.

use std::io::{self, Write};

use crossterm::style::{self, Attribute, Print, SetAttribute, SetForegroundColor};
use crossterm::terminal::{self, Clear, ClearType, EnterAlternateScreen, LeaveAlternateScreen};
use crossterm::{cursor, execute, queue};
use ratatui_core::buffer::{Buffer, Cell};
use ratatui_core::layout::Rect;
use ratatui_core::style::{Color, Modifier};

/// The terminal in full-screen mode. Dropping it restores the terminal's previous state.
pub(super) struct FullScreen {
    displayed: Buffer,
}

impl FullScreen {
    pub(super) fn enter() -> io::Result<FullScreen> {
        terminal::enable_raw_mode()?;
        let screen = FullScreen { displayed: Buffer::default() };
        execute!(io::stdout(), EnterAlternateScreen, cursor::Hide)?;
        Ok(screen)
    }

    /// Writes only the cells that have changed.
    pub(super) fn draw(&mut self, fill: impl FnOnce(&mut Buffer)) -> io::Result<()> {
        let (width, height) = terminal::size()?;
        let mut next = Buffer::empty(Rect::new(0, 0, width, height));
        let mut out = Vec::new();
        if next.area != self.displayed.area {
            queue!(out, SetAttribute(Attribute::Reset), Clear(ClearType::All))?;
            self.displayed = next.clone();
        }
        fill(&mut next);
        let mut current_style = None;
        for (x, y, cell) in self.displayed.diff(&next) {
            if current_style.replace((cell.fg, cell.modifier)) != Some((cell.fg, cell.modifier)) {
                write_style(&mut out, cell)?;
            }
            queue!(out, cursor::MoveTo(x, y), Print(cell.symbol()))?;
        }
        self.displayed = next;
        let mut terminal = io::stdout().lock();
        terminal.write_all(&out).and_then(|()| terminal.flush())
    }
}

impl Drop for FullScreen {
    fn drop(&mut self) {
        let _gone = execute!(
            io::stdout(),
            SetAttribute(Attribute::Reset),
            cursor::Show,
            LeaveAlternateScreen
        );
        let _gone = terminal::disable_raw_mode();
    }
}

fn write_style(out: &mut Vec<u8>, cell: &Cell) -> io::Result<()> {
    let color = match cell.fg {
        Color::Red => style::Color::DarkRed,
        Color::Green => style::Color::DarkGreen,
        Color::Yellow => style::Color::DarkYellow,
        Color::Magenta => style::Color::DarkMagenta,
        Color::Cyan => style::Color::DarkCyan,
        _ => style::Color::Reset,
    };
    queue!(out, SetAttribute(Attribute::Reset), SetForegroundColor(color))?;
    let attributes = [
        (Modifier::BOLD, Attribute::Bold),
        (Modifier::DIM, Attribute::Dim),
        (Modifier::REVERSED, Attribute::Reverse),
    ];
    let mut set = attributes.into_iter().filter(|(modifier, _)| cell.modifier.contains(*modifier));
    set.try_for_each(|(_, attribute)| queue!(out, SetAttribute(attribute)))
}
