//! The consumers of an interface: where they register, and which kinds a share must allow for.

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
    /// Dubbo 3 for Java applies changes 5 s apart, and a client that names no release may read no weights.
    has_slow: bool,
}

impl Consumers {
    /// Adds the consumer with this encoded URL.
    #[must_use]
    pub fn with(self, url: &str) -> Self {
        let is_dubbo_go = url.contains("release%3Ddubbo-golang");
        let is_prompt = is_dubbo_go || url.contains("release%3D2.");
        Consumers { has_dubbo_go: self.has_dubbo_go || is_dubbo_go, has_slow: self.has_slow || !is_prompt }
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
        self.has_dubbo_go && !self.has_slow
    }
}
