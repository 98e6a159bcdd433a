//! Lines that are redrawn in place on a terminal. Elsewhere they are printed once more when they have changed.

use std::cell::RefCell;
use std::io::{self, Write};

pub(super) struct Screen {
    in_place: bool,
    shown: RefCell<Vec<String>>,
}

impl Screen {
    pub(super) fn new(in_place: bool) -> Self {
        Screen { in_place, shown: RefCell::default() }
    }

    /// Shows these lines in place of the last ones. Each must fit into a line of the terminal.
    pub(super) fn show(&self, lines: Vec<String>) -> io::Result<()> {
        let mut shown = self.shown.borrow_mut();
        if lines == *shown {
            return Ok(());
        }
        let mut out = io::stdout().lock();
        if self.in_place && !shown.is_empty() {
            // Move the cursor up to the first line and clear everything below.
            write!(out, "\x1b[{}A\x1b[J", shown.len())?;
        }
        for line in &lines {
            writeln!(out, "{line}")?;
        }
        *shown = lines;
        out.flush()
    }

    /// Prints a line that stays, above those that are redrawn.
    pub(super) fn print(&self, line: &str) -> io::Result<()> {
        let shown = self.shown.borrow().clone();
        self.show(Vec::new())?;
        writeln!(io::stdout(), "{line}")?;
        if self.in_place { self.show(shown) } else { Ok(()) }
    }
}
