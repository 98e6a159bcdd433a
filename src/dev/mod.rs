//! The commands `demo` and `bench`, and what they share with tests. A production bridge runs none of this.

pub(crate) mod bench;
pub(crate) mod demo;
mod dubbo;
pub mod local;
