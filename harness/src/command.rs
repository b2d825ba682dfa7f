//! Runs other programs. Each error names the program.

use std::fmt::Display;
use std::ops::{Deref, DerefMut};
use std::path::Path;
use std::process::{Child, Command};

/// Runs a program, and fails unless it succeeds. Its output is not captured.
pub fn run(command: &mut Command) -> Result<(), String> {
    let status = command.status().map_err(error_at(command.get_program()))?;
    if status.success() { Ok(()) } else { Err(format!("{}: {status}", words(command))) }
}

/// Runs a program, and returns its standard output. If it fails, the error has its standard error.
pub fn output(command: &mut Command) -> Result<String, String> {
    let done = command.output().map_err(error_at(command.get_program()))?;
    if done.status.success() {
        return Ok(String::from_utf8_lossy(&done.stdout).into_owned());
    }
    let errors = String::from_utf8_lossy(&done.stderr);
    Err(format!("{}: {}: {}", words(command), done.status, errors.trim()))
}

/// Starts a program without waiting for it.
pub fn spawn(command: &mut Command) -> Result<OwnedChild, String> {
    command.spawn().map(OwnedChild).map_err(error_at(command.get_program()))
}

/// For `map_err`: puts the file or program before an error.
pub fn error_at<E: Display>(place: impl AsRef<Path>) -> impl Fn(E) -> String {
    move |error| format!("{}: {error}", place.as_ref().display())
}

/// A process that is killed and waited for when it is dropped.
pub struct OwnedChild(pub Child);

impl Drop for OwnedChild {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

impl Deref for OwnedChild {
    type Target = Child;

    fn deref(&self) -> &Child {
        &self.0
    }
}

impl DerefMut for OwnedChild {
    fn deref_mut(&mut self) -> &mut Child {
        &mut self.0
    }
}

fn words(command: &Command) -> String {
    let words = std::iter::once(command.get_program()).chain(command.get_args());
    words.map(|word| word.to_string_lossy()).collect::<Vec<_>>().join(" ")
}
