//! The names of the annotations that all formats have. No custom format may take one of them.

use super::Format;

/// One of the annotations, without the name of a format.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum OptionName {
    Port,
    Address,
    Families,
    Readiness,
    Topology,
    Drain,
    DrainGrace,
}

impl OptionName {
    pub(crate) const ALL: [OptionName; 7] = [
        OptionName::Port,
        OptionName::Address,
        OptionName::Families,
        OptionName::Readiness,
        OptionName::Topology,
        OptionName::Drain,
        OptionName::DrainGrace,
    ];

    pub(crate) fn name(self) -> &'static str {
        match self {
            OptionName::Port => "port",
            OptionName::Address => "address",
            OptionName::Families => "families",
            OptionName::Readiness => "readiness",
            OptionName::Topology => "topology",
            OptionName::Drain => "drain",
            OptionName::DrainGrace => "drain-grace",
        }
    }

    /// The annotation's name for one format.
    pub(crate) fn of(self, format: Format) -> String {
        format!("{format}-{}", self.name())
    }
}
