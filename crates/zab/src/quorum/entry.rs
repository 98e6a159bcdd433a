//! A transaction on its way through an ensemble.

use std::ops::Deref;
use std::sync::OnceLock;

use bytes::Bytes;
use zk_wire::ids::Zxid;
use zk_wire::jute::{DecodeError, Jute, Reader};
use zk_wire::txn::LoggedTxn;

/// A transaction with its bytes, which the log and all other members share. It is encoded at most once, and not at all
/// by a standalone server, whose log writes it into a buffer of its own.
#[derive(Debug, Clone)]
pub struct Entry {
    txn: LoggedTxn,
    bytes: OnceLock<Bytes>,
}

/// Room for a small transaction, so that its buffer need not grow step by step.
const USUAL_BYTES: usize = 256;

impl Entry {
    /// A transaction of this member's own.
    #[must_use]
    pub fn new(txn: LoggedTxn) -> Self {
        Entry { txn, bytes: OnceLock::new() }
    }

    /// A transaction as another member has sent it.
    ///
    /// # Errors
    /// The bytes are not a transaction.
    pub fn received(bytes: Bytes, limit: usize) -> Result<Self, DecodeError> {
        let txn = Reader::with_limit(&bytes, limit).read()?;
        Ok(Entry { txn, bytes: OnceLock::from(bytes) })
    }

    /// Its place in the order of all transactions.
    #[must_use]
    pub fn zxid(&self) -> Zxid {
        self.txn.header.zxid
    }

    /// The transaction, encoded.
    #[must_use]
    pub fn bytes(&self) -> Bytes {
        self.encoded().clone()
    }

    /// The length of the encoded transaction, in bytes.
    #[must_use]
    pub fn size(&self) -> usize {
        self.encoded().len()
    }

    fn encoded(&self) -> &Bytes {
        self.bytes.get_or_init(|| {
            let mut bytes = Vec::with_capacity(USUAL_BYTES);
            self.txn.write(&mut bytes);
            bytes.into()
        })
    }

    /// Appends the encoded transaction.
    pub fn write(&self, out: &mut Vec<u8>) {
        match self.bytes.get() {
            Some(bytes) => out.extend_from_slice(bytes),
            None => self.txn.write(out),
        }
    }
}

impl Deref for Entry {
    type Target = LoggedTxn;

    fn deref(&self) -> &LoggedTxn {
        &self.txn
    }
}

impl PartialEq for Entry {
    fn eq(&self, other: &Self) -> bool {
        self.txn == other.txn
    }
}

impl Eq for Entry {}
