//! Tests of the import planner together with the decoder and the writer.

mod accidents;
mod holds;
mod planner;
mod world;
