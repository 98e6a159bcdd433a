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
    println!("cargo::rerun-if-changed={LAYOUT}");
    if is_release && let Some(option) = layout_option() {
        println!("cargo::rustc-link-arg-bins={option}");
    }
}

/// The linker script that puts the server's functions side by side; `link/record` says why.
const LAYOUT: &str = "link/server.ld";

/// The option for that script, if the linker is LLD. GNU's linker would take more than ten minutes with it.
fn layout_option() -> Option<String> {
    let var = |name| std::env::var(name).ok();
    let option = format!("-T{}/{LAYOUT}", var("CARGO_MANIFEST_DIR")?);
    let (dir, target) = (var("OUT_DIR")?, var("TARGET")?);
    let source = format!("{dir}/empty.rs");
    std::fs::write(&source, "fn main() {}").ok()?;
    // An empty program is linked as the real one will be. Only LLD takes both the script and `--icf`.
    let script = format!("-Clink-arg={option}");
    let mut words =
        vec![&source, "--out-dir", &dir, "--target", &target, &script, "-Clink-arg=-Wl,--icf=none"];
    let (flags, linker) = (var("CARGO_ENCODED_RUSTFLAGS")?, var("RUSTC_LINKER"));
    let linker = linker.map(|linker| format!("-Clinker={linker}"));
    words.extend(flags.split('\x1f').filter(|flag| !flag.is_empty()).chain(linker.as_deref()));
    output(&var("RUSTC")?, &words).map(|_| option)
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
