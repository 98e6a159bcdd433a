//! The names of earlier releases for what has moved or been renamed since.

pub(crate) mod paths;

use crate::config::Reload;

/// The old log targets, each with its successors.
const TARGETS: [(&str, &[&str]); 12] = [
    ("zoobridge::apply", &["zoobridge_controllers::publish"]),
    ("zoobridge::bindings", &["zoobridge_controllers::bindings"]),
    ("zoobridge::cli::bench", &["zoobridge::dev::bench"]),
    ("zoobridge::cli::demo", &["zoobridge::dev::demo"]),
    ("zoobridge::cli::operator", &["zoobridge::cli::tools"]),
    ("zoobridge::ensembles", &["zoobridge::supervisor"]),
    ("zoobridge::lease", &["zoobridge_io::kubernetes::lease"]),
    ("zoobridge::observe", &["zoobridge_io::kubernetes"]),
    ("zoobridge::removal", &["zoobridge_controllers::uninstall"]),
    ("zoobridge::report", &["zoobridge_controllers::report"]),
    ("zoobridge::reverse", &["zoobridge_controllers::import"]),
    ("zoobridge::session", &["zoobridge_io::zookeeper"]),
];

/// Replaces the old targets in a log filter. A file of an old module stands for the whole module.
pub(crate) fn log_filter(filter: &str) -> String {
    let directives = filter.split(',').flat_map(|directive| {
        let Some((_, targets)) = TARGETS.iter().find(|(old, _)| directive.starts_with(old)) else {
            return vec![directive.to_owned()];
        };
        let rest = directive.find(['[', '=']).map_or("", |index| &directive[index..]);
        targets.iter().map(|target| format!("{target}{rest}")).collect()
    });
    directives.collect::<Vec<_>>().join(",")
}

impl Reload {
    /// The former name of [`Self::apply_changes`].
    pub fn look(&mut self) {
        self.apply_changes();
    }
}

pub(crate) mod config {
    pub use crate::config::{Permission as Right, ValidationError as Mistake};
}

pub(crate) mod http {
    pub use zoobridge_io::pulse::Pulse;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn old_log_targets_select_the_moved_modules() {
        assert_eq!(
            log_filter("warn,zoobridge::session::keeper=debug,zoobridge::reverse,zoobridge=info"),
            "warn,zoobridge_io::zookeeper=debug,zoobridge_controllers::import,zoobridge=info"
        );
    }
}
