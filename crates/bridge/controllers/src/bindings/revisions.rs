//! The last agreed states of a binding, in ZooKeeper:
//!
//! ```text
//!   <own>/bindings/<name>/revisions/<number>   which text has the revision, whether it is complete, and its checkpoint
//!   <own>/bindings/<name>/texts/<hash>         a value, or a revision
//! ```
//!
//! Only the bridge's identity may read them: a value that lost a conflict may no longer be on either side.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt};
use serde::{Deserialize, Serialize};
use zk_client::{RequestError, Session};
use zk_wire::codes::ErrorCode;
use zk_wire::multi::WriteOp;
use zk_wire::request::SetDataRequest;
use zoobridge_bindings::{Agreed, Checkpoint, Digest, Revision, Written};
use zoobridge_io::zookeeper::{Own, Pool, WriteError, create, only_the_bridge};
use zoobridge_model::ZnodePath;

/// The last agreed states of one binding.
#[derive(Debug)]
pub struct History {
    revisions: ZnodePath,
    texts: ZnodePath,
    /// The numbers of the revisions that are kept.
    numbers: BTreeSet<u64>,
    /// The last revision. `None` if there is none, or if it is damaged.
    pub last: Option<Recorded>,
    /// See [`inherit`](super::inherit).
    pub(super) inherited: Agreed,
}

/// A revision with its number.
#[derive(Debug, Clone)]
pub struct Recorded {
    /// The revision number, counting up from 1.
    pub number: u64,
    /// Whether work is still pending for it: writing the ConfigMap, or an Event.
    pub is_open: bool,
    /// When it was recorded, in milliseconds since 1970.
    pub time_ms: i64,
    /// The revision.
    pub revision: Revision,
    pub(super) text: Digest,
    pub(super) czxid: i64,
    pub(super) checkpoint: Checkpoint,
}

/// Why the history cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum HistoryError {
    /// ZooKeeper rejects the request, or does not respond.
    #[error("{0}")]
    Request(#[from] RequestError),
    /// It is corrupt, or a later release wrote it.
    #[error("this release cannot read {0}")]
    Unreadable(String),
}

/// The data of a revision's znode.
#[derive(Serialize, Deserialize)]
struct Entry {
    text: Digest,
    open: bool,
    /// Release 0.2 stores none.
    #[serde(default)]
    checkpoint: Option<Checkpoint>,
}

/// The size of a transaction that creates texts, and the overhead of each text in addition to its path and data.
const BATCH_BYTES: usize = 500_000;
const OPERATION: usize = 100;
/// How many checkpoints of one history are read at a time.
const READS: usize = 16;

/// The growth of a history since it was last pruned. Pruning reads the whole history, so it is done rarely.
#[derive(Debug, Default)]
pub(super) struct Growth {
    pub(super) revisions: usize,
    pub(super) bytes: usize,
}

impl History {
    /// Reads the stored history. Call it after a `sync`.
    ///
    /// # Errors
    /// See [`HistoryError`].
    pub async fn read(session: &Session, own: &Own, binding: &str) -> Result<History, HistoryError> {
        let (revisions, texts) = places(own, binding)?;
        let numbers = session.children(revisions.as_str()).await?.unwrap_or_default().0;
        let numbers = numbers.iter().filter_map(|name| name.parse().ok()).collect();
        let mut history = History { revisions, texts, numbers, last: None, inherited: Agreed::new() };
        if let Some(&last) = history.numbers.last() {
            history.last = history.revision_if_intact(session, last).await?;
        }
        Ok(history)
    }

    /// The numbers of the revisions, the oldest first.
    pub fn numbers(&self) -> impl DoubleEndedIterator<Item = u64> {
        self.numbers.iter().copied()
    }

    /// Reads a revision. `None` if it is gone.
    ///
    /// # Errors
    /// See [`HistoryError`].
    pub async fn revision(&self, session: &Session, number: u64) -> Result<Option<Recorded>, HistoryError> {
        let path = self.path(number);
        let unreadable = || HistoryError::Unreadable(path.clone());
        let Some((data, stat)) = session.get(&path).await? else { return Ok(None) };
        let Entry { text, open, checkpoint } = serde_json::from_slice(&data).map_err(|_| unreadable())?;
        let json = self.text(session, text).await?.ok_or_else(unreadable)?;
        let revision: Revision = serde_json::from_slice(&json).map_err(|_| unreadable())?;
        let checkpoint = checkpoint.unwrap_or_else(|| {
            // Release 0.2 keeps a revision open until its Events are written.
            let unreported = revision.losses().next().filter(|_| open).map(|_| (number, Written::Unknown));
            Checkpoint { unreported, ..Checkpoint::default() }
        });
        let time_ms = stat.ctime;
        let czxid = stat.czxid.0;
        Ok(Some(Recorded { number, is_open: open, time_ms, revision, text, czxid, checkpoint }))
    }

    /// Reads a revision. `None` if it is gone or damaged.
    pub async fn revision_if_intact(
        &self,
        session: &Session,
        number: u64,
    ) -> Result<Option<Recorded>, HistoryError> {
        match self.revision(session, number).await {
            Err(HistoryError::Unreadable(_)) => Ok(None),
            read => read,
        }
    }

    /// Whether there is a last revision that cannot be read.
    pub(super) fn is_damaged(&self) -> bool {
        self.last.is_none() && !self.numbers.is_empty()
    }

    /// Reads a value. `None` if it is gone.
    ///
    /// # Errors
    /// See [`HistoryError`].
    pub async fn text(&self, session: &Session, digest: Digest) -> Result<Option<Bytes>, HistoryError> {
        Ok(session.get(&self.text_path(digest)).await?.map(|(text, _)| text))
    }

    /// Lists the texts; `None` if their directory does not exist.
    pub(super) async fn texts(&self, session: &Session) -> Result<Option<BTreeSet<Digest>>, RequestError> {
        let listed = session.children(self.texts.as_str()).await?;
        Ok(listed.map(|(names, _)| names.iter().filter_map(|name| name.parse().ok()).collect()))
    }

    /// Stores the texts of a revision. Returns the op that records it together with the change that it describes, and
    /// the argument for [`History::recorded`].
    pub(super) async fn prepare(
        &self,
        session: &Session,
        pool: &Pool,
        revision: Revision,
        mut texts: BTreeMap<Digest, Bytes>,
        checkpoint: Checkpoint,
        growth: &mut Growth,
    ) -> Result<(WriteOp, Recorded), WriteError> {
        let acl = only_the_bridge();
        let json = Bytes::from(serde_json::to_vec(&revision).unwrap_or_default());
        let text = Digest::of(&json);
        texts.insert(text, json);
        match self.texts(session).await? {
            Some(known) => texts.retain(|digest, _| !known.contains(digest)),
            None => make_directory(pool, &self.texts).await?,
        }
        if self.numbers.is_empty() {
            make_directory(pool, &self.revisions).await?;
        }
        let mut texts = texts.into_iter().map(|(digest, text)| (self.text_path(digest), text)).peekable();
        let size = |(path, text): &(String, Bytes)| OPERATION + path.len() + text.len();
        while texts.peek().is_some() {
            let mut batch = Vec::new();
            let mut bytes = 0;
            while let Some(next) = texts.next_if(|next| bytes == 0 || bytes + size(next) <= BATCH_BYTES) {
                bytes += size(&next);
                batch.push(create(next.0, next.1, &acl));
            }
            growth.bytes += bytes;
            pool.commit(batch).await?;
        }
        let number = self.next();
        let is_open = revision.writes_kubernetes() || revision.losses().next().is_some();
        let op = create(self.path(number), entry(text, is_open, &checkpoint), &acl);
        // The next read fills in the time and the czxid.
        Ok((op, Recorded { number, is_open, time_ms: 0, revision, text, czxid: 0, checkpoint }))
    }

    /// The number of the next revision.
    pub(super) fn next(&self) -> u64 {
        self.numbers.last().map_or(1, |last| last + 1)
    }

    /// Adds a revision whose op was committed.
    pub(super) fn recorded(&mut self, recorded: Recorded) {
        self.numbers.insert(recorded.number);
        self.last = Some(recorded);
    }

    /// Stores the checkpoint of the last revision if it has changed, and marks the revision as complete if `closes`.
    pub(super) async fn update(
        &mut self,
        pool: &Pool,
        checkpoint: Checkpoint,
        closes: bool,
    ) -> Result<(), WriteError> {
        let path = self.path(self.next() - 1);
        let Some(last) = &mut self.last else { return Ok(()) };
        let is_open = last.is_open && !closes;
        if (is_open, &checkpoint) != (last.is_open, &last.checkpoint) {
            let data = Some(entry(last.text, is_open, &checkpoint));
            pool.commit(vec![WriteOp::SetData(SetDataRequest { path, data, version: -1 })]).await?;
            last.is_open = is_open;
            last.checkpoint = checkpoint;
        }
        Ok(())
    }

    pub(super) fn path(&self, number: u64) -> String {
        format!("{}/{number:010}", self.revisions)
    }

    pub(super) fn text_path(&self, digest: Digest) -> String {
        format!("{}/{digest}", self.texts)
    }
}

/// Reads only the checkpoint of a binding's last revision; `None` if there is none that the bridge can read.
pub(super) async fn last_checkpoint(
    session: &Session,
    own: &Own,
    binding: &str,
) -> Result<Option<Checkpoint>, RequestError> {
    match readable_revisions(session, own, binding).await?.into_iter().max() {
        Some(last) => readable_checkpoint(session, last).await,
        None => Ok(None),
    }
}

/// The paths at which the revisions of a binding have written, as far as the bridge can read their checkpoints.
pub(super) async fn written_paths(
    session: &Session,
    own: &Own,
    binding: &str,
) -> Result<BTreeSet<String>, RequestError> {
    let revisions = readable_revisions(session, own, binding).await?;
    let reads = revisions.into_iter().map(|revision| readable_checkpoint(session, revision));
    let checkpoints: Vec<_> = futures::stream::iter(reads).buffered(READS).try_collect().await?;
    Ok(checkpoints.into_iter().filter_map(|checkpoint| Some(checkpoint?.target?.path)).collect())
}

/// The znodes of a binding's revisions; none if the bridge may not list them.
async fn readable_revisions(
    session: &Session,
    own: &Own,
    binding: &str,
) -> Result<Vec<String>, RequestError> {
    let Ok((revisions, _)) = places(own, binding) else { return Ok(Vec::new()) };
    let (names, _) = match session.children(revisions.as_str()).await {
        Err(RequestError::Refused(ErrorCode::NoAuth)) => return Ok(Vec::new()),
        listed => listed?.unwrap_or_default(),
    };
    let numbers = names.iter().filter(|name| name.parse::<u64>().is_ok());
    Ok(numbers.map(|number| format!("{revisions}/{number}")).collect())
}

async fn readable_checkpoint(
    session: &Session,
    revision: String,
) -> Result<Option<Checkpoint>, RequestError> {
    match session.get(&revision).await {
        Err(RequestError::Refused(ErrorCode::NoAuth)) => Ok(None),
        read => Ok(read?.and_then(|(data, _)| serde_json::from_slice::<Entry>(&data).ok()?.checkpoint)),
    }
}

/// Creates a directory below `<own>/bindings`, and its parents, accessible only to the bridge.
async fn make_directory(pool: &Pool, directory: &ZnodePath) -> Result<(), WriteError> {
    let above = std::iter::successors(Some(directory.clone()), ZnodePath::parent);
    let private: Vec<_> = above.take_while(|path| path.is_below(&pool.own().root)).collect();
    for directory in private.iter().rev() {
        pool.make_directory(directory, &only_the_bridge()).await?;
    }
    Ok(())
}

/// The directories of a binding's revisions and texts.
fn places(own: &Own, binding: &str) -> Result<(ZnodePath, ZnodePath), HistoryError> {
    let place = |name: &str| own.bindings.child(binding).and_then(|of| of.child(name));
    let unreadable = |_| HistoryError::Unreadable(format!("{}/{binding}", own.bindings));
    Ok((place("revisions").map_err(unreadable)?, place("texts").map_err(unreadable)?))
}

fn entry(text: Digest, open: bool, checkpoint: &Checkpoint) -> Bytes {
    serde_json::to_vec(&Entry { text, open, checkpoint: Some(checkpoint.clone()) }).unwrap_or_default().into()
}
