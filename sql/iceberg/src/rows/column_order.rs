//! Keeps Parquet files readable for readers from before 2026, such as Polars 1.41 and DataFusion 47.
//!
//! The crate `parquet` declares the column order `IEEE_754_TOTAL_ORDER` for floating-point columns,
//! and has no option for that. Those readers reject a footer that has it. The statistics are also
//! valid in `TYPE_ORDER`, whose readers ignore a bound that is NaN, so this module declares that.

use std::io::{self, Write};

/// In Thrift's compact protocol, each order is one of these bytes, and the ends of two structs.
const TYPE_ORDER: u8 = 0x1c;
const TOTAL_ORDER: u8 = 0x2c;
const ORDER_BYTES: usize = 3;
/// The orders are the footer's last field. Its end, its length and the magic number follow them.
const TRAILER_BYTES: usize = 9;

/// The output of a Parquet writer. It holds back the bytes that may be the end of the file.
pub struct PortableOutput<W> {
    output: W,
    tail: Vec<u8>,
    tail_bytes: usize,
}

impl<W: Write> PortableOutput<W> {
    /// `columns` is the number of the file's leaf columns.
    pub fn new(output: W, columns: usize) -> PortableOutput<W> {
        PortableOutput {
            output,
            tail: Vec::new(),
            tail_bytes: columns * ORDER_BYTES + TRAILER_BYTES,
        }
    }

    /// Completes the file after the writer has written its footer.
    pub fn finish(mut self) -> io::Result<W> {
        assert_eq!(self.tail.len(), self.tail_bytes, "the file has a footer");
        let orders = &mut self.tail[..self.tail_bytes - TRAILER_BYTES];
        for order in orders.as_chunks_mut::<ORDER_BYTES>().0 {
            let is_known = matches!(order, [TYPE_ORDER | TOTAL_ORDER, 0, 0]);
            assert!(is_known, "a footer ends with the orders of its columns");
            order[0] = TYPE_ORDER;
        }
        self.output.write_all(&self.tail)?;
        self.output.flush()?;
        Ok(self.output)
    }
}

impl<W: Write> Write for PortableOutput<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let excess = (self.tail.len() + bytes.len()).saturating_sub(self.tail_bytes);
        let of_tail = excess.min(self.tail.len());
        let (passed, held) = bytes.split_at(excess - of_tail);
        self.output.write_all(&self.tail[..of_tail])?;
        self.output.write_all(passed)?;
        self.tail.drain(..of_tail);
        self.tail.extend_from_slice(held);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.output.flush()
    }
}
