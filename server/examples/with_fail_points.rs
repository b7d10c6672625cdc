//! The server of the full test tier: the libraries of a release, with their fail points armed.
//!
//! It is an example so that `cargo build` and `cargo install` leave it out.

fn main() -> std::process::ExitCode {
    common::fail_point::arm_from_environment();
    partita::main()
}
