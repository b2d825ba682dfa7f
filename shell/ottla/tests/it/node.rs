//! A node as a process: started on a free port in its own directory, killed when dropped.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdout, Command, Output, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::mpsc;
use std::time::{Duration, Instant};

/// Limit for anything a node does.
pub(crate) const WAIT_MAX: Duration = Duration::from_secs(60);

/// Limit for a start. A joining node waits for the others.
const START_MAX: Duration = Duration::from_secs(60);

/// A temporary directory, deleted when dropped.
pub(crate) struct Folder(PathBuf);

impl Folder {
    pub(crate) fn new() -> Self {
        static NEXT: AtomicU32 = AtomicU32::new(0);
        let name =
            format!("ottla-it-{}-{}", std::process::id(), NEXT.fetch_add(1, Ordering::Relaxed));
        let path = std::env::temp_dir().join(name);
        std::fs::create_dir_all(&path).unwrap();
        Folder(path)
    }

    pub(crate) fn path(&self) -> &Path {
        &self.0
    }

    pub(crate) fn file(&self, name: &str, text: &str) -> String {
        let path = self.0.join(name);
        std::fs::write(&path, text).unwrap();
        path.display().to_string()
    }
}

impl Drop for Folder {
    fn drop(&mut self) {
        let _ = std::fs::remove_dir_all(&self.0);
    }
}

/// Returns a command for the binary, without environment variables. `env` resets the signal handlers, because `nohup` and
/// background shells start the tests with some signals ignored.
pub(crate) fn ottla(folder: &Folder) -> Command {
    let mut command = Command::new("/usr/bin/env");
    command.args(["--default-signal=HUP,INT,QUIT", env!("CARGO_BIN_EXE_ottla")]);
    command.env_clear().current_dir(folder.path());
    command
}

/// Runs a command to its end. Kills it after [`WAIT_MAX`]; then it has no exit code.
pub(crate) fn finish(command: &mut Command) -> Ended {
    finish_within(WAIT_MAX, command)
}

pub(crate) fn finish_within(limit: Duration, command: &mut Command) -> Ended {
    let piped = command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let child = piped.spawn().unwrap();
    let id = child.id();
    let output = within(id, limit, || child.wait_with_output().unwrap());
    Ended::new(&output)
}

/// Does `work`, which waits for a process, and kills the process after `limit`.
pub(crate) fn within<T>(id: u32, limit: Duration, work: impl FnOnce() -> T) -> T {
    let (done, ended) = mpsc::channel::<()>();
    let watch = std::thread::spawn(move || {
        if ended.recv_timeout(limit).is_err() {
            let _ = Command::new("kill").args(["-KILL", &id.to_string()]).status();
        }
    });
    let output = work();
    let _ = done.send(());
    watch.join().unwrap();
    output
}

/// Polls a condition for which there is no event to wait for.
#[track_caller]
pub(crate) fn until(goal: &str, mut is_reached: impl FnMut() -> bool) {
    let deadline = Instant::now() + WAIT_MAX;
    while !is_reached() {
        assert!(Instant::now() < deadline, "never happened: {goal}");
        std::thread::sleep(Duration::from_millis(20));
    }
}

#[derive(Debug)]
pub(crate) struct Ended {
    pub(crate) code: Option<i32>,
    pub(crate) out: String,
    pub(crate) err: String,
}

impl Ended {
    fn new(output: &Output) -> Self {
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        Ended { code: output.status.code(), out: text(&output.stdout), err: text(&output.stderr) }
    }
}

pub(crate) struct Node {
    child: Child,
    pub(crate) banner: String,
    pub(crate) address: SocketAddr,
    _out: BufReader<ChildStdout>,
}

impl Node {
    /// Starts a node and waits until it is ready.
    pub(crate) fn start(command: &mut Command) -> Self {
        Node::start_with_log(command, Stdio::piped())
    }

    /// Starts a node whose log is not read by the test.
    pub(crate) fn start_with_log(command: &mut Command, log: Stdio) -> Self {
        // Another program on this machine may need the default HTTP port. A test that needs HTTP asks for a free one.
        if command.get_envs().all(|(name, _)| name != "OTTLA_HTTP_LISTEN") {
            command.env("OTTLA_HTTP_LISTEN", "off");
        }
        let piped = command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(log);
        let mut child = piped.spawn().unwrap();
        let mut out = BufReader::new(child.stdout.take().unwrap());
        let banner = within(child.id(), START_MAX, || {
            let mut banner = String::new();
            while !banner.contains("\n  cluster") {
                if out.read_line(&mut banner).unwrap() == 0 {
                    panic!("the node ended: {banner}{}", rest(&mut child));
                }
            }
            banner
        });
        let listener = banner.lines().nth(1).and_then(|line| line.split_whitespace().last());
        let address = listener.unwrap().parse().unwrap();
        Node { child, banner, address, _out: out }
    }

    /// The cluster's id, from the node's banner.
    pub(crate) fn cluster(&self) -> String {
        let line = self.banner.lines().find(|line| line.starts_with("  cluster"));
        line.and_then(|line| line.split_whitespace().last()).unwrap().to_owned()
    }

    pub(crate) fn signal(&self, name: &str) {
        let sent =
            Command::new("kill").args([&format!("-{name}"), &self.child.id().to_string()]).status();
        assert!(sent.unwrap().success());
    }

    /// Closes the reading end of the node's log.
    pub(crate) fn close_log(&mut self) {
        drop(self.child.stderr.take());
    }

    /// Waits for the node to end, and kills it after [`WAIT_MAX`].
    pub(crate) fn wait(mut self) -> Ended {
        let id = self.child.id();
        let (code, err) = within(id, WAIT_MAX, || {
            let err = rest(&mut self.child);
            (self.child.wait().unwrap().code(), err)
        });
        Ended { code, out: self.banner.clone(), err }
    }

    /// Sends an ApiVersions request, and returns the first bytes of the response: its length and correlation id.
    pub(crate) fn api_versions(&self) -> [u8; 8] {
        let mut stream = TcpStream::connect(self.address).unwrap();
        stream.set_read_timeout(Some(WAIT_MAX)).unwrap();
        // Length 10, key 18, version 0, correlation 7, client id null.
        stream.write_all(&[0, 0, 0, 10, 0, 18, 0, 0, 0, 0, 0, 7, 0xff, 0xff]).unwrap();
        let mut answer = [0; 8];
        stream.read_exact(&mut answer).unwrap();
        answer
    }
}

/// Reads the rest of the node's log, if the test reads it.
fn rest(child: &mut Child) -> String {
    let mut err = String::new();
    if let Some(mut log) = child.stderr.take() {
        log.read_to_string(&mut err).unwrap();
    }
    err
}

impl Drop for Node {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
