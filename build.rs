//! Links the debug build of the program at a fixed address.
//!
//! It has half a million relocations, which take most of a command's time, and the tests run thousands of
//! commands. Builds for production stay position-independent.

// See its entry in `Cargo.toml`.
use regex_automata as _;

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    let is = |name, value: &str| std::env::var(name).is_ok_and(|found| found == value);
    if is("PROFILE", "debug") && is("CARGO_CFG_TARGET_OS", "linux") && is("CARGO_CFG_TARGET_ENV", "gnu") {
        println!("cargo::rustc-link-arg-bins=-Wl,-no-pie");
    }
}
