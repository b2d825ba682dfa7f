//! In a process of its own: a fork holds the files of other tests for a moment, and some of those count their handles.

#![allow(clippy::disallowed_types, clippy::disallowed_methods, clippy::unwrap_used, deprecated)]

use ottla_env::os::run_job;

#[test]
fn run_job_of_0_3_0_passes_arguments_variables_and_input() {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let arguments = ["-c".into(), "exit $(($(cat) + MORE))".into()];
    let variables = [("MORE", "3".to_owned())];
    let ended = runtime.block_on(run_job("sh".as_ref(), &arguments, &variables, b"4"));
    assert_eq!(ended.unwrap().code(), Some(7));
}
