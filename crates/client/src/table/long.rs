//! A table with any number of rows, in constant memory.
//!
//! No row can be printed before the widest cells are known, so the rows wait in a temporary file.

use std::io::{self, BufRead as _, BufReader, BufWriter, Seek as _, Write as _};

use tempfile::SpooledTempFile;

use super::{Table, WIDTH, columns_of, visible};
use crate::failure::Failure;

/// Bytes of rows that need no file.
const IN_MEMORY_BYTES_MAX: usize = 8 << 20;
const BUFFER_BYTES: usize = 64 << 10;
/// Rows that are formatted together.
const BATCH_ROWS: usize = 1_000;
/// Ends a cell in the file. It is a control character, so no cell has it.
const CELL_END: char = '\t';

/// Prints the same as a [`Table`] with the same rows.
pub(crate) struct LongTable<const COLUMNS: usize> {
    /// The table without rows.
    head: Table,
    /// The widest cell of each column.
    widest: [String; COLUMNS],
    rows: BufWriter<SpooledTempFile>,
    len: usize,
}

fn unusable(error: io::Error) -> Failure {
    Failure::stopped(format!("cannot keep a long table in a temporary file: {error}"))
        .advise("set TMPDIR to a directory with free space, or use -o json")
}

impl<const COLUMNS: usize> LongTable<COLUMNS> {
    pub(crate) fn new(head: Table) -> Self {
        debug_assert!(head.is_empty() && head.columns.len() == COLUMNS);
        let rows = BufWriter::with_capacity(BUFFER_BYTES, SpooledTempFile::new(IN_MEMORY_BYTES_MAX));
        Self { head, widest: std::array::from_fn(|_| String::new()), rows, len: 0 }
    }

    /// The number of rows.
    pub(crate) fn len(&self) -> usize {
        self.len
    }

    pub(crate) fn row(&mut self, cells: [&str; COLUMNS]) -> Result<(), Failure> {
        for (cell, widest) in cells.into_iter().zip(&mut self.widest) {
            let cell = visible(cell);
            self.rows.write_all(cell.as_bytes()).map_err(unusable)?;
            self.rows.write_all(&[CELL_END as u8]).map_err(unusable)?;
            if columns_of(&cell) > columns_of(widest) {
                *widest = cell;
            }
        }
        self.len += 1;
        self.rows.write_all(b"\n").map_err(unusable)
    }

    /// Passes the text to `print`, some lines at a time.
    pub(crate) fn print(self, print: &mut dyn FnMut(&str) -> Result<(), Failure>) -> Result<(), Failure> {
        self.print_within(WIDTH.get().copied(), print)
    }

    fn print_within(
        self,
        width: Option<usize>,
        print: &mut dyn FnMut(&str) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        let mut file = self.rows.into_inner().map_err(|error| unusable(error.into_error()))?;
        file.rewind().map_err(unusable)?;
        let mut lines = BufReader::with_capacity(BUFFER_BYTES, file).lines();

        for batch in 0..self.len.div_ceil(BATCH_ROWS).max(1) {
            // The first row is not printed. It gives every batch the same widths and the same narrowing.
            let mut table = Table { rows: vec![self.widest.to_vec()], ..self.head.clone() };
            for line in lines.by_ref().take(BATCH_ROWS) {
                let line = line.map_err(unusable)?;
                table.rows.push(line.split_terminator(CELL_END).map(str::to_owned).collect());
            }
            if let Some(width) = width {
                table = table.fitted(width);
            }
            print(&table.text(batch == 0, 1))?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::table::Narrow;

    #[test]
    fn a_long_table_looks_like_a_table_even_if_its_widest_cells_come_last() {
        let head = Table::new(["NAME", ">RUNS", "WHY"]).narrowing(&[Narrow::Below("WHY")]);
        let mut rows = vec![["a\tb\n", "1", ""]; 2 * BATCH_ROWS];
        rows.push(["夜間処理夜間処理", "1000000", "exit code 3"]);

        for width in [None, Some(30)] {
            let mut table = head.clone();
            let mut long = LongTable::new(head.clone());
            for row in &rows {
                table.row(*row);
                long.row(*row).expect("stored");
            }

            let mut text = String::new();
            let mut print = |lines: &str| {
                text.push_str(lines);
                Ok(())
            };
            long.print_within(width, &mut print).expect("printed");
            assert_eq!(text, table.fitted(width.unwrap_or(1_000)).to_string());
        }
    }
}
