//! Finds the providers of some applications. Like [`Search`](super::search::Search), it lists all directories of Dubbo
//! providers, at a limited rate and without watches, and reads only the znodes that may match.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use futures::stream::iter;
use futures::{FutureExt, StreamExt, TryStreamExt};
use zk_client::{RequestError, Session};
use zk_wire::codes::ErrorCode;
use zoobridge_model::ZnodePath;
use zoobridge_model::format::Format;
use zoobridge_model::format::dubbo::steering::SteeringRules;
use zoobridge_publish::Roots;
use zoobridge_publish::exports::{OfferingZnode, ProviderQuery, RegistrationRoots};

use super::search::{LISTS, READS};
use super::steering::read_steering;
use super::{Pace, Pool};

/// The providers that the bridge has not published.
#[derive(Debug)]
pub struct FoundProviders {
    /// Their znodes.
    pub znodes: Vec<OfferingZnode>,
    /// The rules of operators for their interfaces and applications.
    pub rules: Arc<SteeringRules>,
    /// Whether an ACL may hide more.
    pub is_partial: bool,
}

/// A znode of another client that may be such a provider, with its data.
type Candidate = (ZnodePath, Bytes);

struct ProviderSearch<'a> {
    session: &'a Session,
    pool: &'a Pool,
    roots: &'a Roots,
    query: &'a ProviderQuery,
    pace: &'a Pace,
    /// The directories in which each znode is read.
    whole: BTreeSet<ZnodePath>,
    is_partial: AtomicBool,
}

/// Searches the roots that consumers read, after a `sync`. `None` if the connection is lost.
pub async fn search_providers(
    pool: &Pool,
    roots: &Roots,
    query: &ProviderQuery,
    pace: &Pace,
) -> Option<FoundProviders> {
    let session = pool.reader().await?;
    let whole = query.directories(roots);
    let search =
        ProviderSearch { session: &session, pool, roots, query, pace, whole, is_partial: false.into() };
    let candidates = search.run().await.ok()?;
    // An override may enable a provider, so the rules decide which candidates offer anything.
    let paths = Vec::from_iter(candidates.iter().map(|(path, _)| path.clone()));
    let rules = read_steering(&session, roots, &paths).await.ok()?;
    let znodes =
        candidates.iter().filter_map(|(path, data)| OfferingZnode::under_rules(roots, path, data, &rules));
    let znodes = znodes.filter(|znode| query.matches(znode)).collect();
    let is_partial = search.is_partial.into_inner() || rules.is_partial;
    Some(FoundProviders { znodes, rules: Arc::new(rules), is_partial })
}

impl ProviderSearch<'_> {
    async fn run(&self) -> Result<Vec<Candidate>, RequestError> {
        self.session.sync("/").await?;
        let mut directories = self.whole.clone();
        if let Some(root) = self.roots.0.get(&Format::Dubbo) {
            let layout = RegistrationRoots::real(self.roots);
            let interfaces = self.list(root).await?;
            directories
                .extend(interfaces.iter().filter_map(|name| layout.directory(Format::Dubbo, root, name)));
        }
        let searches = iter(directories).map(move |directory| self.in_directory(directory).boxed());
        searches.buffer_unordered(LISTS).boxed().try_concat().await
    }

    async fn in_directory(&self, directory: ZnodePath) -> Result<Vec<Candidate>, RequestError> {
        let mut names = self.list(&directory).await?;
        if !self.whole.contains(&directory) {
            names.retain(|name| self.query.may_match_url(name));
        }
        let paths = Vec::from_iter(names.iter().filter_map(|name| directory.child(name).ok()));
        let reads = iter(paths).map(move |path| self.read(path).boxed()).buffer_unordered(READS).boxed();
        let found: Vec<_> = reads.try_collect().await?;
        Ok(found.into_iter().flatten().collect())
    }

    async fn read(&self, path: ZnodePath) -> Result<Option<Candidate>, RequestError> {
        self.pace.wait().await;
        let Some((data, stat)) = self.unless_hidden(self.session.get(path.as_str()).await)? else {
            return Ok(None);
        };
        self.pace.charge(data.len());
        Ok((!self.pool.has_published(&path, stat.ephemeral_owner)).then_some((path, data)))
    }

    async fn list(&self, path: &ZnodePath) -> Result<Vec<String>, RequestError> {
        self.pace.wait().await;
        let (names, _) = self.unless_hidden(self.session.children(path.as_str()).await)?.unwrap_or_default();
        self.pace.charge(names.iter().map(String::len).sum());
        Ok(names)
    }

    fn unless_hidden<T>(&self, read: Result<Option<T>, RequestError>) -> Result<Option<T>, RequestError> {
        if matches!(read, Err(RequestError::Refused(ErrorCode::NoAuth))) {
            self.is_partial.store(true, Ordering::Relaxed);
            return Ok(None);
        }
        read
    }
}
