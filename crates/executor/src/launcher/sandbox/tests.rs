//! The sandbox under each version of Landlock. A newer kernel treats the ruleset of an older version as that one did.

use std::fs;
use std::process::Command;

use rustix::fs::{CWD, ResolveFlags, open, openat, openat2};

use super::*;

const CONTENT: &str = "content";

fn supported() -> Vec<ABI> {
    let found: Vec<ABI> = VERSIONS.into_iter().filter(|abi| empty_ruleset(*abi).is_ok()).collect();
    assert!(!found.is_empty() || std::env::var_os("CI").is_none(), "Landlock is required in CI");
    found
}

/// Runs `work` on a confined thread, in a directory with `readable`, `hidden` and the writable directory `own`.
fn confined(mut confinement: Confinement, work: &(dyn Fn(&Path) + Sync)) {
    let root = tempfile::tempdir().expect("a directory");
    let root = root.path();
    fs::create_dir(root.join("own")).expect("created");
    for name in ["readable", "hidden"] {
        fs::write(root.join(name), CONTENT).expect("written");
    }

    let abi = confinement.abi;
    for path in ["/usr", "/bin", "/lib", "/etc", "readable"] {
        confinement.allow(&root.join(path), AccessFs::from_read(abi)).expect("allowed");
    }
    for path in DEVICES.into_iter().chain(["own"]) {
        confinement.allow(&root.join(path), AccessFs::from_all(abi)).expect("allowed");
    }
    std::thread::scope(|scope| {
        scope.spawn(|| {
            confinement.enter().expect("confined");
            work(root);
        });
    });
}

/// Whether each way to empty a file without opening it for writing succeeds.
fn truncations(file: &Path) -> Vec<bool> {
    let mut results = vec![nix::unistd::truncate(file, 0).is_ok()];
    for mode in [OFlags::RDONLY, OFlags::WRONLY | OFlags::RDWR] {
        let flags = mode | OFlags::TRUNC | OFlags::CLOEXEC;
        results.push(open(file, flags, Mode::empty()).is_ok());
        results.push(openat(CWD, file, flags, Mode::empty()).is_ok());
        results.push(openat2(CWD, file, flags, Mode::empty(), ResolveFlags::empty()).is_ok());
    }
    results
}

#[test]
fn no_version_lets_a_program_truncate_a_file_that_it_cannot_write() {
    for abi in supported() {
        for has_network in [true, false] {
            confined(Confinement::new(abi, has_network).expect("supported"), &|root| {
                for file in [root.join("readable"), root.join("hidden")] {
                    assert_eq!(truncations(&file), [false; 7], "{abi:?}");
                    assert!(File::create(&file).is_err(), "{abi:?}");
                    assert_eq!(file.metadata().expect("found").len(), CONTENT.len() as u64);
                }
            });
        }
    }
}

#[test]
fn older_versions_need_the_filters() {
    for abi in supported().into_iter().filter(|abi| *abi < ABI::V3) {
        let unfiltered =
            Confinement { filters: Vec::new(), ..Confinement::new(abi, true).expect("supported") };
        confined(unfiltered, &|root| assert_eq!(truncations(&root.join("readable")), [true; 7], "{abi:?}"));
    }
}

#[test]
fn every_version_lets_a_program_overwrite_shorten_and_move_its_own_files() {
    let script = "echo one > a; echo two > a; truncate -s 2 a; sed -i s/w/o/ a; mkdir d; mv a d; cat d/a";
    for abi in supported() {
        confined(Confinement::new(abi, true).expect("supported"), &|root| {
            let own = root.join("own");
            let output = Command::new("/bin/sh").args(["-ec", script]).current_dir(&own).output();
            let output = output.expect("started");
            assert_eq!(output.stdout, b"to", "{abi:?}: {output:?}");

            let renamed = fs::rename(own.join("d/a"), own.join("a")).map_err(|error| error.kind());
            assert_eq!(renamed, if abi == ABI::V1 { Err(io::ErrorKind::CrossesDevices) } else { Ok(()) });
        });
    }
}
