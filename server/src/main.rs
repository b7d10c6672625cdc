//! The `partita` program. Only a debug build of it has fail points.

fn main() -> std::process::ExitCode {
    if cfg!(debug_assertions) {
        common::fail_point::arm_from_environment();
    }
    partita::main()
}
