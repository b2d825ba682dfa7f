//! Ends a command with its exit code, and with the reason if it has failed.

use std::process::ExitCode;

pub use ottla_admin::Exit;
use ottla_admin::Failure;
use ottla_protocol::ErrorCode;

use crate::output;

/// The exit code of the process.
pub fn code(exit: Exit) -> ExitCode {
    // A script takes exit code 0 to mean that the output is complete, so a failed write must change the code.
    let is_cut = exit == Exit::Done && output::has_failed();
    ExitCode::from(if is_cut { Exit::Failed } else { exit } as u8)
}

/// Writes the reason to standard error, and returns the exit code.
pub(crate) fn report(failure: Failure) -> Exit {
    output::eprint_line(&format!("error: {}", failure.text()));
    if failure.is(ErrorCode::SaslAuthenticationFailed) {
        output::eprint_line(
            "note: the login comes from --command-config FILE, or from the profile",
        );
    }
    failure.exit()
}
