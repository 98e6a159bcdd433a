//! Lets one member go on alone after the majority of its ensemble is lost.
//!
//! Nobody can know whether the lost members had acknowledged more than this one has. So the caller must say which
//! transaction is the last that any survivor has, and it must be here.

use zk_wire::ids::Zxid;

use crate::config::ServerConfig;
use crate::quorum::Epochs;
use crate::quorum::members::{Kind, Member, Members, Sid};
use crate::start::{Recovered, open};
use crate::start_error::StartError;
use crate::storage::{DiskStorage, Storage, StorageError};

/// The data of a member that does not run. They are locked until this is dropped.
pub struct Survivor {
    storage: DiskStorage,
    me: Sid,
    own: Member,
    others: Members,
    epochs: Epochs,
    last: Zxid,
    last_ms: Option<i64>,
}

/// Why a member cannot go on alone.
#[derive(Debug, thiserror::Error)]
pub enum RescueError {
    /// The data cannot be read, or the server runs.
    #[error(transparent)]
    Start(#[from] StartError),
    /// The disk fails.
    #[error("cannot write the new list of members")]
    Storage(#[from] StorageError),
    /// There is one server.
    #[error("this is no member of an ensemble: start the server")]
    Standalone,
    /// Its members are lines of `zoo.cfg`.
    #[error(
        "reconfigEnabled is false: to go on alone, leave only the line server.{0} in zoo.cfg, and start the server"
    )]
    Fixed(Sid),
    /// Another survivor has more, or this is not what the caller has looked at.
    #[error(
        "the last transaction here is {here}, and not {named}: name the last one of the survivor that has most"
    )]
    Differs {
        /// The last transaction here.
        here: Zxid,
        /// What the caller has named.
        named: Zxid,
    },
}

impl Survivor {
    /// Reads and locks the data of the server that this configuration describes.
    ///
    /// # Errors
    /// The data cannot be read, or this is no member of an ensemble.
    pub fn open(config: &ServerConfig) -> Result<Self, RescueError> {
        let (storage, Recovered { quorum, .. }) = open(config, &Default::default())?;
        let (Some(quorum), Some(ensemble)) = (quorum, &config.ensemble) else {
            return Err(RescueError::Standalone);
        };
        if quorum.tally().is_fixed() {
            return Err(RescueError::Fixed(ensemble.me));
        }
        let others = quorum.tally().all().without(ensemble.me);
        let own = quorum.tally().member(ensemble.me).or(ensemble.members.get(ensemble.me));
        let own = own.cloned().ok_or(RescueError::Standalone)?;
        let last = quorum.last();
        let entry = quorum.history().behind(Zxid(last.0 - 1)).next();
        Ok(Survivor {
            me: ensemble.me,
            // An observer has all data, too.
            own: Member { kind: Kind::Participant, ..own },
            others,
            epochs: quorum.epochs(),
            last,
            last_ms: entry.map(|entry| entry.header.time_ms),
            storage,
        })
    }

    /// The epoch of its last leader. Of two members the one with the higher epoch has more that was committed; if they are
    /// equal, the one with the later transaction.
    #[must_use]
    pub fn epoch(&self) -> u32 {
        self.epochs.current
    }

    /// The last transaction in its log.
    #[must_use]
    pub fn last(&self) -> Zxid {
        self.last
    }

    /// When that was proposed, in milliseconds since 1970, if the log has it.
    #[must_use]
    pub fn last_ms(&self) -> Option<i64> {
        self.last_ms
    }

    /// The other members.
    #[must_use]
    pub fn others(&self) -> &Members {
        &self.others
    }

    /// Makes this member an ensemble of one. `last` is the last transaction that any survivor has.
    ///
    /// # Errors
    /// It is not here, or the disk fails.
    pub fn go_on_alone(mut self, last: Zxid) -> Result<Members, RescueError> {
        if last != self.last {
            return Err(RescueError::Differs { here: self.last, named: last });
        }
        // Later than whatever the lost members know.
        let version = Zxid::new(self.epochs.accepted + 1, 0).0;
        let alone = Members::default().with(self.me, self.own).with_version(version);
        self.storage.keep(&alone)?;
        Ok(alone)
    }
}
