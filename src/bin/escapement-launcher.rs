//! `escapement launch-process` as an executable of its own, which loads faster than the whole program. It is
//! optional (`docs/programs.md`).

use std::process::ExitCode;

fn main() -> ExitCode {
    let mut arguments = std::env::args_os().skip(1);
    if arguments.next().is_some_and(|first| first == escapement_executor::LAUNCH_PROCESS) {
        return escapement_executor::launch_process(arguments);
    }
    eprintln!("escapement-launcher is internal: keep it beside escapement, which uses it to start programs");
    ExitCode::from(2)
}
