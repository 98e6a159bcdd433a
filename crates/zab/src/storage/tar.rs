//! The subset of the tar format (POSIX ustar) that backups need: regular files with short names.

use std::io::{self, ErrorKind, Read, Write};
use std::ops::Range;

/// Writes the header of a file that only its owner may read. Its content and [`end`] must follow.
pub(super) fn begin(out: &mut dyn Write, name: &str, bytes: u64) -> io::Result<()> {
    let mut header = [0; BLOCK];
    let mut put = |at: usize, text: &str| header[at..at + text.len()].copy_from_slice(text.as_bytes());
    put(NAME.start, name.get(..NAME.end).unwrap_or(name));
    // Mode, uid and gid.
    put(NAME.end, "0000600\x000000000\x000000000");
    put(SIZE.end, &format!("{:011o}", jiff::Timestamp::now().as_second()));
    put(KIND, "0");
    put(MAGIC, "ustar\x0000");
    if bytes < 8 << 30 {
        put(SIZE.start, &format!("{bytes:011o}"));
    } else {
        // GNU tar's binary form.
        header[SIZE].copy_from_slice(&(1 << 95 | u128::from(bytes)).to_be_bytes()[4..]);
    }
    let sum = format!("{:06o}\0 ", checksum(&header));
    header[CHECKSUM].copy_from_slice(sum.as_bytes());
    out.write_all(&header)
}

/// Pads a file of this length to a whole block.
pub(super) fn end(out: &mut dyn Write, bytes: u64) -> io::Result<()> {
    out.write_all(&[0; BLOCK][..padding(bytes)])
}

/// Writes the last file, and the end of the archive.
pub(super) fn finish(out: &mut dyn Write, name: &str, content: &[u8]) -> io::Result<()> {
    begin(out, name, content.len() as u64)?;
    out.write_all(content)?;
    end(out, content.len() as u64)?;
    out.write_all(&[0; 2 * BLOCK])?;
    out.flush()
}

/// Receives the name and the content of a file.
type VisitFile<'v> = &'v mut dyn FnMut(&str, &mut dyn Read) -> io::Result<()>;

/// Passes each regular file to `visit`.
pub(super) fn read(input: &mut dyn Read, visit: VisitFile<'_>) -> io::Result<()> {
    let exactly = |input: &mut dyn Read, buffer: &mut [u8]| match input.read_exact(buffer) {
        Err(error) if error.kind() == ErrorKind::UnexpectedEof => {
            Err(io::Error::other("the input is empty or truncated: check that it was copied completely"))
        }
        result => result,
    };
    loop {
        let mut header = [0; BLOCK];
        exactly(input, &mut header)?;
        if header == [0; BLOCK] {
            // Otherwise the writer of a pipe would fail.
            return io::copy(input, &mut io::sink()).map(drop);
        }
        let is_valid = number(&header[CHECKSUM]) == Some(checksum(&header));
        let Some(bytes) = number(&header[SIZE]).filter(|_| is_valid) else {
            return Err(io::Error::other(
                "the input is not a valid tar archive: decompress it first, and use kubectl exec without -t",
            ));
        };
        let mut content = Read::take(&mut *input, bytes);
        if matches!(header[KIND], b'0' | 0) {
            visit(String::from_utf8_lossy(&header[NAME]).trim_end_matches('\0'), &mut content)?;
        }
        // If the content is truncated, the next read fails.
        io::copy(&mut content, &mut io::sink())?;
        exactly(input, &mut header[..padding(bytes)])?;
    }
}

fn number(field: &[u8]) -> Option<u64> {
    match field {
        [0x80, 0, 0, 0, binary @ ..] => binary.try_into().ok().map(u64::from_be_bytes),
        octal => u64::from_str_radix(str::from_utf8(octal).ok()?.trim_matches([' ', '\0']), 8).ok(),
    }
}

/// The sum of all bytes, with spaces in place of the checksum.
fn checksum(header: &[u8; BLOCK]) -> u64 {
    header
        .iter()
        .enumerate()
        .map(|(at, byte)| u64::from(if CHECKSUM.contains(&at) { b' ' } else { *byte }))
        .sum()
}

fn padding(bytes: u64) -> usize {
    (bytes.wrapping_neg() % BLOCK as u64) as usize
}

const BLOCK: usize = 512;
const NAME: Range<usize> = 0..100;
const SIZE: Range<usize> = 124..136;
const CHECKSUM: Range<usize> = 148..156;
const KIND: usize = 156;
const MAGIC: usize = 257;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_round_trip_beyond_the_octal_limit() {
        for bytes in [0, 511, (8 << 30) - 1, 8 << 30, u64::MAX] {
            let mut header = Vec::new();
            begin(&mut header, "log.1", bytes).unwrap();
            assert_eq!(number(&header[SIZE]), Some(bytes));
        }
    }
}
