//! Passes options to the linker that make an optimised binary smaller and faster, each only where a
//! test program shows that it works.

#![allow(clippy::print_stdout, reason = "a build script speaks to cargo on stdout")]

use std::path::PathBuf;
use std::process::Command;
use std::{env, fs, io};

/// Folds identical functions, of which generic code has many; and packs the relocations, which
/// needs glibc 2.36.
const OPTIONS: [&str; 2] = ["-Wl,--icf=all", "-Wl,-z,pack-relative-relocs"];
/// Patterns for the symbols of the functions that statements run most often. `bench/order` writes
/// them from a profile. One that matches no function has no effect.
const FUNCTION_ORDER: &str = "function_order.txt";

fn main() -> io::Result<()> {
    println!("cargo::rerun-if-changed={FUNCTION_ORDER}");
    let is_release = env::var("PROFILE").is_ok_and(|profile| profile == "release");
    if is_release && env::var("HOST") == env::var("TARGET") {
        let ordering = ordering_option()?;
        let options = OPTIONS.into_iter().chain([ordering.as_str()]);
        for option in options.filter(|option| works(option).unwrap_or(false)) {
            println!("cargo::rustc-link-arg={option}");
        }
    }
    Ok(())
}

/// Writes a linker script that puts the listed functions side by side, and returns its option.
///
/// A short statement passes through some hundred small functions of a dozen crates. Scattered over
/// the whole binary, they lie on more pages than the processor's TLB holds. Each paragraph of the
/// list is a group, within which the linker keeps the order of its input.
fn ordering_option() -> io::Result<String> {
    let mut script = String::from("SECTIONS { .text.hot : {\n");
    for group in fs::read_to_string(FUNCTION_ORDER)?.split("\n\n") {
        let symbols = group.lines().filter(|line| !line.starts_with('#'));
        let patterns: String = symbols.map(|symbol| format!(".text.{symbol}\n")).collect();
        if !patterns.is_empty() {
            script += &format!("*({patterns})\n");
        }
    }
    script += "} } INSERT BEFORE .text;\n";
    let directory = env::var_os("OUT_DIR").ok_or(io::ErrorKind::NotFound)?;
    let path = PathBuf::from(directory).join("function_order.ld");
    fs::write(&path, script)?;
    Ok(format!("-T{}", path.display()))
}

/// Whether a program that is linked as the server is, and with this option, runs.
fn works(option: &str) -> Option<bool> {
    let directory = PathBuf::from(env::var_os("OUT_DIR")?);
    let (source, program) = (directory.join("probe.rs"), directory.join("probe"));
    fs::write(&source, "fn main() {}").ok()?;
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
