//! Keeps the capacity that a rollout or an expiry frees for the directory that had it.
//!
//! While the sessions have room for everything, nothing is withheld from other directories.

use std::collections::HashMap;
use std::time::Duration;

use tokio::time::Instant;
use zoobridge_core::model::ZnodePath;
use zoobridge_core::publish::budget::RESERVE_FOR;

use super::shares::{DirectoryId, Share, Shares};

/// The deleted ephemerals that are not replaced yet.
#[derive(Debug, Default)]
pub(super) struct Vacancies {
    directories: HashMap<DirectoryId, Vacancy>,
    /// The sum of [`Vacancy::reserved`].
    reserved: usize,
    /// When a path last found no capacity.
    refused: Option<Instant>,
}

#[derive(Debug)]
struct Vacancy {
    znodes: usize,
    /// The bytes that no other directory may take.
    reserved: usize,
    expires: Instant,
}

/// A refused create is retried within this time, as long as it is wanted.
const CONTENDED_FOR: Duration = Duration::from_secs(90);

impl Vacancies {
    /// The bytes that only replacements may take.
    pub(super) fn reserved(&self) -> usize {
        self.reserved
    }

    pub(super) fn is_replacement(&self, path: &ZnodePath) -> bool {
        self.directories.contains_key(&directory(path))
    }

    pub(super) fn refused(&mut self, now: Instant) {
        self.refused = Some(now);
    }

    pub(super) fn released(&mut self, path: &ZnodePath, cost: usize, now: Instant) {
        let is_contended = self.refused.is_some_and(|refused| now < refused + CONTENDED_FOR);
        self.add(directory(path), Share { znodes: 1, bytes: if is_contended { cost } else { 0 } }, now);
    }

    /// Reserves what directories had before an expiry or a failover.
    pub(super) fn reserve(&mut self, shares: &Shares, now: Instant) {
        for (directory, share) in shares.iter().filter(|_| !failpoints::is_active("forgets-shares")) {
            self.add(directory, share, now);
        }
    }

    fn add(&mut self, directory: DirectoryId, share: Share, now: Instant) {
        let empty = Vacancy { znodes: 0, reserved: 0, expires: now };
        let vacancy = self.directories.entry(directory).or_insert(empty);
        vacancy.znodes += share.znodes;
        vacancy.reserved += share.bytes;
        vacancy.expires = now + RESERVE_FOR;
        self.reserved += share.bytes;
    }

    /// What is reserved for each directory.
    pub(super) fn shares(&self) -> impl Iterator<Item = (DirectoryId, Share)> {
        let reserved = self.directories.iter().filter(|(_, vacancy)| vacancy.reserved > 0);
        reserved.map(|(directory, vacancy)| {
            (*directory, Share { znodes: vacancy.znodes, bytes: vacancy.reserved })
        })
    }

    pub(super) fn placed(&mut self, path: &ZnodePath, cost: usize) {
        let Some(vacancy) = self.directories.get_mut(&directory(path)) else { return };
        let taken = cost.min(vacancy.reserved);
        vacancy.znodes -= 1;
        vacancy.reserved -= taken;
        self.reserved -= taken;
        if vacancy.znodes == 0 {
            self.cancel(path);
        }
    }

    /// Expects no replacement in the directory of this path.
    pub(super) fn cancel(&mut self, path: &ZnodePath) {
        self.reserved -= self.directories.remove(&directory(path)).map_or(0, |vacancy| vacancy.reserved);
    }

    pub(super) fn expire(&mut self, now: Instant) {
        let expired = self.directories.extract_if(|_, vacancy| vacancy.expires <= now);
        self.reserved -= expired.map(|(_, vacancy)| vacancy.reserved).sum::<usize>();
    }
}

fn directory(path: &ZnodePath) -> DirectoryId {
    DirectoryId::of(path.as_str())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn freed_capacity_is_reserved_only_under_contention_and_for_a_limited_time() {
        let [old, new, other] = ["/a/1", "/a/2", "/b/1"].map(|path| ZnodePath::new(path).unwrap());
        let now = Instant::now();
        let mut vacancies = Vacancies::default();
        vacancies.released(&old, 100, now);
        assert_eq!((vacancies.reserved(), vacancies.is_replacement(&new)), (0, true));
        vacancies.placed(&new, 100);
        assert!(!vacancies.is_replacement(&new));

        vacancies.refused(now);
        vacancies.released(&old, 100, now);
        assert_eq!((vacancies.reserved(), vacancies.is_replacement(&other)), (100, false));
        vacancies.placed(&new, 99);
        assert_eq!(vacancies.reserved(), 0, "a shorter path leaves no remainder");

        vacancies.released(&old, 100, now);
        vacancies.expire(now + RESERVE_FOR / 2);
        assert_eq!(vacancies.reserved(), 100);
        vacancies.expire(now + RESERVE_FOR);
        assert_eq!((vacancies.reserved(), vacancies.is_replacement(&new)), (0, false));
    }
}
