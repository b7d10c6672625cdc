//! Makes an optimised binary smaller with two options of the linker, each only where a test program
//! shows that it works.

#![allow(clippy::print_stdout, reason = "a build script speaks to cargo on stdout")]

use std::env;
use std::path::PathBuf;
use std::process::Command;

/// Folds identical functions, of which generic code has many; and packs the relocations, which
/// needs glibc 2.36.
const OPTIONS: [&str; 2] = ["-Wl,--icf=all", "-Wl,-z,pack-relative-relocs"];

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    let is_release = env::var("PROFILE").is_ok_and(|profile| profile == "release");
    if is_release && env::var("HOST") == env::var("TARGET") {
        for option in OPTIONS.into_iter().filter(|option| works(option).unwrap_or(false)) {
            println!("cargo::rustc-link-arg={option}");
        }
    }
}

/// Whether a program that is linked as the server is, and with this option, runs.
fn works(option: &str) -> Option<bool> {
    let directory = PathBuf::from(env::var_os("OUT_DIR")?);
    let (source, program) = (directory.join("probe.rs"), directory.join("probe"));
    std::fs::write(&source, "fn main() {}").ok()?;
    let flags = env::var("CARGO_ENCODED_RUSTFLAGS").unwrap_or_default();
    let mut rustc = Command::new(env::var_os("RUSTC")?);
    rustc.args(flags.split('\u{1f}').filter(|flag| !flag.is_empty()));
    rustc.args(env::var("RUSTC_LINKER").map(|linker| format!("-Clinker={linker}")));
    let built = rustc
        .arg(format!("-Clink-arg={option}"))
        .arg("-o")
        .arg(&program)
        .arg(&source)
        .output()
        .ok()?;
    Some(built.status.success() && Command::new(&program).status().ok()?.success())
}
