//! Gives the program the commit that it is built from, as `ZOOBRIDGE_REVISION`. If that is set already, it counts.
//! Chooses options for the linker.
#![allow(clippy::print_stdout)] // Cargo reads it.

use std::process::Command;

fn main() {
    println!("cargo::rerun-if-env-changed=ZOOBRIDGE_REVISION");
    let given = std::env::var("ZOOBRIDGE_REVISION").ok().filter(|revision| !revision.is_empty());
    // With a commit in them, debug builds and all tests would be compiled again after each commit.
    let is_release = std::env::var("PROFILE").is_ok_and(|profile| profile == "release");
    let revision = match given {
        Some(revision) => revision,
        None if is_release => commit().unwrap_or_else(|| "unknown commit".to_owned()),
        None => "debug build".to_owned(),
    };
    println!("cargo::rustc-env=ZOOBRIDGE_REVISION={revision}");
    if is_release && loads_packed_relocations() {
        // The program is a megabyte smaller, and each start reads that much less.
        println!("cargo::rustc-link-arg-bins=-Wl,-z,pack-relative-relocs");
    }
}

/// Is the program for this machine, and does this machine have glibc 2.36 or later?
fn loads_packed_relocations() -> bool {
    let minor = || output("getconf", &["GNU_LIBC_VERSION"])?.strip_prefix("glibc 2.")?.parse::<u32>().ok();
    let is_native = |target: String| target.ends_with("-linux-gnu") && std::env::var("HOST") == Ok(target);
    std::env::var("TARGET").is_ok_and(is_native) && minor() >= Some(36)
}

/// The commit of the repository around this file, with `-dirty` if a file differs from it.
fn commit() -> Option<String> {
    let log = output("git", &["rev-parse", "--git-path", "logs/HEAD"])?;
    for path in [&log, "build.rs", "Cargo.toml", "Cargo.lock", "src", "crates"] {
        println!("cargo::rerun-if-changed={path}");
    }
    output("git", &["describe", "--always", "--abbrev=12", "--exclude=*", "--dirty"])
}

fn output(program: &str, words: &[&str]) -> Option<String> {
    let done = Command::new(program).args(words).output().ok().filter(|done| done.status.success())?;
    Some(String::from_utf8(done.stdout).ok()?.trim().to_owned())
}
