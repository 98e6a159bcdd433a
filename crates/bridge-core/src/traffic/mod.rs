//! `zoobridge.io/traffic`: the pods of a Service together get a share of the calls to its names.

mod listed;

pub use crate::format::dubbo_weight_rule::is_rule;
pub use crate::format::weighting::{MARK, Weighting};
pub use listed::{ListedShare, listed_share};

/// The annotation, without its prefix.
pub const ANNOTATION: &str = "traffic";

/// Why a ready endpoint has no znode, as `explain` says it.
pub const UNLISTED: &str = "zoobridge.io/traffic leaves its calls to other providers";

/// One percent in the unit of [`MARK`].
const MARKS_PER_PERCENT: u32 = 10_000;
