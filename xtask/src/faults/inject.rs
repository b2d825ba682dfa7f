//! Injects errors: describes which call fails and how, and runs the thread that watches a node's calls.

use std::fmt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, mpsc};
use std::thread::JoinHandle;
use std::time::Duration;

use super::listener::{CallListener, PausedCall};

/// Errors by name, with Linux's numbers.
const ERRORS: [(&str, i32); 11] = [
    ("EINTR", 4),
    ("EIO", 5),
    ("EAGAIN", 11),
    ("ENOMEM", 12),
    ("EACCES", 13),
    ("ENFILE", 23),
    ("EMFILE", 24),
    ("ENOSPC", 28),
    ("EROFS", 30),
    ("ESTALE", 116),
    ("EDQUOT", 122),
];
/// The maximum number of calls to remember per run.
const SEEN_MAX: usize = 100_000;

/// Error or delay for a call.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum InjectedError {
    /// The call fails and is not carried out.
    Fails(&'static str, i32),
    /// The call is carried out, and then reports an error.
    FailsLate(&'static str, i32),
    /// Only half of a write is carried out.
    Short,
    /// The call takes this many milliseconds longer.
    Sleeps(u64),
}

impl InjectedError {
    pub(super) fn parse(word: &str) -> Result<InjectedError, String> {
        let known = |name: &str| ERRORS.into_iter().find(|(known, _)| *known == name);
        let found = match word.split_once(':') {
            Some(("late", name)) => {
                known(name).map(|(name, number)| InjectedError::FailsLate(name, number))
            }
            Some(("sleep", ms)) => ms.parse().ok().map(InjectedError::Sleeps),
            None if word == "short" => Some(InjectedError::Short),
            _ => known(word).map(|(name, number)| InjectedError::Fails(name, number)),
        };
        found.ok_or_else(|| {
            let names = ERRORS.map(|(name, _)| name).join(", ");
            format!("unknown error {word}; there are {names}, late:ERROR, short and sleep:MS")
        })
    }
}

impl fmt::Display for InjectedError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            InjectedError::Fails(name, _) => f.write_str(name),
            InjectedError::FailsLate(name, _) => write!(f, "late:{name}"),
            InjectedError::Short => f.write_str("short"),
            InjectedError::Sleeps(ms) => write!(f, "sleep:{ms}"),
        }
    }
}

/// A pattern for calls: the call's name, and a part of the path with numbers written `N`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct CallKind {
    pub(super) call: String,
    pub(super) part: String,
}

impl CallKind {
    /// Parses `CALL:PART`; `*` matches any call.
    pub(super) fn parse(word: &str) -> CallKind {
        let (call, part) = word.split_once(':').unwrap_or((word, ""));
        CallKind { call: call.to_owned(), part: part.to_owned() }
    }

    pub(super) fn has(&self, seen: &CallKind) -> bool {
        (self.call == "*" || self.call == seen.call) && seen.part.contains(&self.part)
    }
}

impl fmt::Display for CallKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.call, self.part)
    }
}

/// Makes one call fail.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct CallFault {
    pub(super) kind: CallKind,
    /// Number of the call among those that match `kind`, from 1.
    pub(super) at: usize,
    pub(super) error: InjectedError,
}

/// The calls of a node on its data.
#[derive(Debug, Default)]
pub(super) struct SeenCalls {
    pub(super) calls: Vec<CallKind>,
    /// File of the call that failed.
    pub(super) failed: Option<PathBuf>,
}

/// The watching thread. It ends together with the node.
pub(super) struct CallWatch {
    is_over: Arc<AtomicBool>,
    thread: JoinHandle<SeenCalls>,
    /// The thread that started the program ends when this is dropped.
    _starter: mpsc::Sender<()>,
}

impl CallWatch {
    /// Starts a program, and watches its calls on files below `folder`.
    pub(super) fn start(
        mut command: Command,
        folder: &Path,
        fault: Option<CallFault>,
    ) -> Result<(Child, CallWatch), String> {
        let is_over = Arc::new(AtomicBool::new(false));
        let (listening, listener) = mpsc::channel::<CallListener>();
        let mut watcher = CallWatcher {
            folder: folder.to_path_buf(),
            fault,
            count: 0,
            seen: SeenCalls::default(),
        };
        let over = Arc::clone(&is_over);
        let thread = std::thread::spawn(move || {
            if let Ok(listener) = listener.recv() {
                watcher.run(&Arc::new(listener), &over);
            }
            watcher.seen
        });
        let mut start = move || {
            listening.send(CallListener::of_this_thread()?).map_err(std::io::Error::other)?;
            command.spawn()
        };
        // The filter stays on the thread that installs it, so this thread does nothing else. It waits for the end of
        // the watch, because the program may be set to end with the thread that started it.
        let (started, child) = mpsc::channel();
        let (starter, watch_ended) = mpsc::channel::<()>();
        std::thread::spawn(move || {
            let _ = started.send(start());
            let _ = watch_ended.recv();
        });
        let child = child.recv().map_err(|_| "the thread that starts the node panicked")?;
        let child = child.map_err(|error| format!("cannot watch a program's calls: {error}"))?;
        Ok((child, CallWatch { is_over, thread, _starter: starter }))
    }

    /// Ends the watch after the program has ended, and returns its calls.
    pub(super) fn end(self) -> SeenCalls {
        self.is_over.store(true, Ordering::Relaxed);
        self.thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    }
}

/// Fails with the reason if this machine does not allow watching the calls of a program.
pub(super) fn probe() -> Result<(), String> {
    let (mut child, watch) = CallWatch::start(Command::new("true"), Path::new("/"), None)?;
    let ended = child.wait().map_err(|error| error.to_string())?;
    let seen = watch.end();
    match ended.success() && !seen.calls.is_empty() {
        true => Ok(()),
        false => Err("no calls were reported".to_owned()),
    }
}

/// State of the watching thread.
struct CallWatcher {
    folder: PathBuf,
    fault: Option<CallFault>,
    /// Number of calls so far that match the fault.
    count: usize,
    seen: SeenCalls,
}

impl CallWatcher {
    fn run(&mut self, listener: &Arc<CallListener>, is_over: &AtomicBool) {
        while !is_over.load(Ordering::Relaxed) {
            match listener.next() {
                Ok(Some(waiting)) => match self.record(&waiting) {
                    None => listener.proceed(&waiting),
                    Some(error) => inject(listener, waiting, &error),
                },
                Ok(None) => {}
                Err(_) => return,
            }
        }
    }

    /// Records a call. Returns the error to inject, if it is this call's turn.
    fn record(&mut self, waiting: &PausedCall) -> Option<InjectedError> {
        let path = waiting.path.strip_prefix(&self.folder).ok()?;
        let kind = CallKind { call: waiting.name.to_owned(), part: shape(path) };
        let fault = self.fault.as_ref().filter(|fault| fault.kind.has(&kind));
        if self.seen.calls.len() < SEEN_MAX {
            self.seen.calls.push(kind);
        }
        let fault = fault?;
        self.count += 1;
        if self.count != fault.at {
            return None;
        }
        self.seen.failed = Some(waiting.path.clone());
        Some(fault.error.clone())
    }
}

/// Replaces every number and id in a path with `N`, so that it is the same in each run.
fn shape(path: &Path) -> String {
    const ID_DIGITS: usize = 32;
    let path = path.to_string_lossy().into_owned();
    let is_id =
        |word: &&str| word.len() == ID_DIGITS && word.bytes().all(|b| b.is_ascii_hexdigit());
    let id = path.split(|c: char| !c.is_ascii_alphanumeric()).find(is_id);
    let path = id.map_or_else(|| path.clone(), |id| path.replace(id, "0"));
    let mut text = String::from("/");
    for letter in path.chars() {
        match letter {
            '0'..='9' if text.ends_with('N') => {}
            '0'..='9' => text.push('N'),
            other => text.push(other),
        }
    }
    text
}

fn inject(listener: &Arc<CallListener>, waiting: PausedCall, error: &InjectedError) {
    /// Disks write whole sectors of this size.
    const SECTOR: usize = 4096;
    match error {
        InjectedError::Fails(_, number) => listener.fail(&waiting, *number),
        InjectedError::FailsLate(_, number) => {
            let _ = waiting.execute(|len| len);
            listener.fail(&waiting, *number);
        }
        InjectedError::Short => {
            let half = |len: usize| match len / 2 {
                half if half >= SECTOR => half / SECTOR * SECTOR,
                // Direct writes need whole sectors.
                _ if len.is_multiple_of(SECTOR) => len,
                half => half.max(1),
            };
            match waiting.execute(half).map(i64::try_from) {
                Ok(Ok(written)) if waiting.name == "write" => listener.succeed(&waiting, written),
                _ => listener.proceed(&waiting),
            }
        }
        InjectedError::Sleeps(ms) => {
            let listener = Arc::clone(listener);
            let pause = Duration::from_millis(*ms);
            std::thread::spawn(move || {
                std::thread::sleep(pause);
                listener.proceed(&waiting);
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_have_the_same_form_on_the_command_line_and_in_output() {
        for word in ["EIO", "late:ENOSPC", "short", "sleep:1500"] {
            assert_eq!(InjectedError::parse(word).unwrap().to_string(), word);
        }
        assert!(InjectedError::parse("EOOPS").unwrap_err().contains("EMFILE"));
    }

    #[test]
    fn patterns_do_not_depend_on_numbers_in_paths() {
        let path = Path::new("kept-0/00000000000000000016.log");
        let seen = CallKind { call: "write".to_owned(), part: shape(path) };
        assert_eq!(seen.to_string(), "write:/kept-N/N.log");
        let deleted = Path::new("kept-0.5d6cb9bdfa1c4d1fa4cba4cdba4d0a11-delete/7.log");
        assert_eq!(shape(deleted), "/kept-N.N-delete/N.log");
        for (word, has) in
            [("write:N.log", true), ("*", true), ("read:N.log", false), ("*:wal", false)]
        {
            assert_eq!(CallKind::parse(word).has(&seen), has, "{word}");
        }
    }

    /// Goal: only the chosen call of a real program fails.
    #[test]
    fn the_second_open_of_a_file_fails() {
        let folder = std::env::temp_dir().join(format!("ottla-inject-{}", std::process::id()));
        std::fs::create_dir_all(&folder).unwrap();
        let file = folder.join("a1");
        std::fs::write(&file, "text").unwrap();
        let fault = CallFault {
            kind: CallKind::parse("open:/aN"),
            at: 2,
            error: InjectedError::parse("EIO").unwrap(),
        };
        let mut cat = Command::new("cat");
        cat.args([&file, &file, &file]).stdout(std::process::Stdio::piped());
        cat.stderr(std::process::Stdio::piped());
        if let Err(reason) = probe() {
            // Some containers do not allow watching calls. The test runner hides what a passing test prints with
            // `eprintln!`, so write to standard error directly.
            let warning = format!(
                "\nWARNING: the_second_open_of_a_file_fails was SKIPPED and has checked nothing: {reason}\n"
            );
            std::io::Write::write_all(&mut std::io::stderr(), warning.as_bytes()).unwrap();
            std::fs::remove_dir_all(&folder).unwrap();
            return;
        }
        let (child, watch) = CallWatch::start(cat, &folder, Some(fault)).unwrap();
        let output = child.wait_with_output().unwrap();
        assert_eq!(String::from_utf8_lossy(&output.stdout), "texttext");
        assert!(String::from_utf8_lossy(&output.stderr).contains("Input/output error"));
        let seen = watch.end();
        assert_eq!(seen.failed, Some(file));
        assert!(seen.calls.iter().filter(|kind| kind.to_string() == "open:/aN").count() == 3);
        std::fs::remove_dir_all(&folder).unwrap();
    }
}
