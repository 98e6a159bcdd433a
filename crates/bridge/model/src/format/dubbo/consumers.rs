//! The consumers of an interface: where they register, and which kinds a share must allow for.

use crate::format::weighting::{Weighting, balancer_without_weights};
use crate::objects::ZnodePath;

/// That directory, from another one of the same interface.
pub fn consumers_beside(directory: &ZnodePath) -> Option<ZnodePath> {
    directory.parent()?.child("consumers").ok()
}

/// The directory of the providers, if this is that of the consumers.
pub fn providers_beside(path: &str) -> Option<String> {
    Some([path.strip_suffix("/consumers")?, "/providers"].concat())
}

/// The kinds of consumer that an interface has.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Consumers {
    has_dubbo_go: bool,
    /// Whether one may keep calling a provider that has got weight 0.
    may_miss_weight: bool,
}

impl Consumers {
    /// Adds the consumer with this encoded URL.
    #[must_use]
    pub fn with(self, url: &str) -> Self {
        let is_dubbo_go = url.contains("release%3Ddubbo-golang");
        // Dubbo 3 for Java applies changes 5 s apart, and a client that names no release may read no weights.
        let is_prompt = is_dubbo_go || url.contains("release%3D2.");
        let ignores_weights =
            || balancer_without_weights(url).is_some() || Weighting::read(url, &[]).weight.is_some();
        Consumers {
            has_dubbo_go: self.has_dubbo_go || is_dubbo_go,
            may_miss_weight: self.may_miss_weight || !is_prompt || ignores_weights(),
        }
    }

    /// Whether dubbo-go is among them.
    #[must_use]
    pub fn include_dubbo_go(self) -> bool {
        self.has_dubbo_go
    }

    /// Whether a provider should have weight 0 before it is removed: dubbo-go would lose its calls in flight otherwise, and
    /// no consumer keeps calling it meanwhile.
    #[must_use]
    pub fn want_drain(self) -> bool {
        self.has_dubbo_go && !self.may_miss_weight
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_drain_needs_dubbo_go_and_no_consumer_that_would_keep_calling() {
        const GO: &str = "release%3Ddubbo-golang-3.3.2";
        const JAVA_2: &str = "release%3D2.7.23";
        for (queries, expected) in [
            (&[GO][..], true),
            (&[JAVA_2, GO], true),
            (&[JAVA_2], false),
            (&[GO, "release%3D3.3.6", JAVA_2], false),
            (&[GO, "dubbo%3D2.0.2"], false),
            (&[GO, "loadbalance%3Dconsistenthash%26release%3D2.7.23"], false),
            (&[GO, "release%3D2.7.23%26weight%3D100"], false),
        ] {
            let urls = queries.iter().map(|query| format!("consumer%3A%2F%2F192.0.2.9%2Fshop.A%3F{query}"));
            let consumers = urls.fold(Consumers::default(), |all, url| all.with(&url));
            assert_eq!(consumers.want_drain(), expected, "{queries:?}");
        }
    }
}
