//! Tests of running a user's commands. They need a test process of their own: a fork briefly holds the open files of other tests,
//! and some of those tests count their file handles.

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
