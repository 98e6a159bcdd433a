//! What keeps a binding, or one of its keys, from being equal on both sides.

use super::digest::Digest;

/// The kind of a problem: the reason of its Event.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Reason {
    /// No rule grants the binding.
    NotGranted,
    /// One side does not exist, or must not be read.
    Missing,
    /// One side cannot have this key, or cannot have it with this value.
    KeyNotBound,
    /// A value or all values together are too long for one side.
    TooLong,
    /// Both sides have changed, and the binding says that nobody wins.
    Undecided,
    /// Kubernetes or ZooKeeper refuses a write.
    Rejected,
    /// The ensemble's `policy` does not allow a write.
    Withheld,
    /// The znodes of a Secret are open to everybody.
    Exposed,
}

/// What a problem is about. A binding has one Event for each, until it is gone.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Subject {
    /// The kind.
    pub reason: Reason,
    /// The key; `None` if it is about the whole binding.
    pub key: Option<String>,
    /// What both sides have, if that is the problem.
    pub(super) values: Option<[Option<Digest>; 2]>,
}

impl Reason {
    /// One word in CamelCase.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Reason::NotGranted => "NotGranted",
            Reason::Missing => "Missing",
            Reason::KeyNotBound => "KeyNotBound",
            Reason::TooLong => "TooLong",
            Reason::Undecided => "Undecided",
            Reason::Rejected => "Rejected",
            Reason::Withheld => "Withheld",
            Reason::Exposed => "Exposed",
        }
    }
}

impl Subject {
    /// The whole binding.
    #[must_use]
    pub fn all(reason: Reason) -> Subject {
        Subject { reason, key: None, values: None }
    }

    /// One key.
    #[must_use]
    pub fn key(reason: Reason, key: &str) -> Subject {
        Subject { reason, key: Some(key.to_owned()), values: None }
    }
}
