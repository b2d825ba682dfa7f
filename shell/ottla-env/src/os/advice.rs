//! Advice for operators about disk errors: which limit was reached, or who owns the file. This
//! module changes nothing.

#![allow(clippy::disallowed_types)]

use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use rustix::io::Errno;
use rustix::process::{Resource, geteuid, getrlimit};

/// See [`crate::Disk::advice`].
pub(super) fn advice(path: &Path, error: &io::Error) -> Option<String> {
    let errno = Errno::from_io_error(error)?;
    Some(match errno {
        Errno::MFILE => {
            let limit = getrlimit(Resource::Nofile).current;
            let limit = limit.map_or(String::new(), |limit| format!("{limit} "));
            format!(
                "this process has reached its limit of {limit}open files: raise the limit \
                 (`ulimit -n`, LimitNOFILE= of systemd, --ulimit of Docker) and start again"
            )
        }
        Errno::NFILE => {
            "the machine has reached its limit of open files (fs.file-max): close files in \
             other processes or raise that limit, then start again"
                .to_owned()
        }
        Errno::ACCESS | Errno::PERM => of_owner(path),
        Errno::NOSPC | Errno::DQUOT => "free some space on this disk and start again".to_owned(),
        Errno::ROFS => {
            "the file system is mounted read-only. Linux also does this when a disk fails: check \
             the kernel log (`dmesg`), mount it read-write and start again"
                .to_owned()
        }
        Errno::NOTDIR => {
            let file =
                path.ancestors().find(|at| fs::metadata(at).is_ok_and(|found| found.is_file()));
            let file = file.unwrap_or(path).display();
            format!("{file} is a file, not a folder: choose another data directory")
        }
        Errno::NOMEM => "the machine is out of memory: free some and start again".to_owned(),
        _ => "this may be temporary: start again, and check the kernel log (`dmesg`) if it recurs"
            .to_owned(),
    })
}

/// Advice about a missing permission: names the owner of the path, or of its nearest parent that
/// can be examined.
fn of_owner(path: &Path) -> String {
    let seen = path.ancestors().find_map(|at| fs::metadata(at).ok().map(|found| (at, found)));
    let me = geteuid().as_raw();
    match seen {
        Some((at, found)) if found.uid() != me => format!(
            "{} belongs to user {}, but this process runs as user {me}: start it as that user, or \
             change the owner of the data directory (`chown -R {me}`)",
            at.display(),
            found.uid()
        ),
        _ => format!(
            "this process runs as user {me}, who lacks the permission: check the file permissions \
             (`ls -l`), SELinux and AppArmor"
        ),
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    #[test]
    fn the_advice_names_the_limit_that_was_reached() {
        let limit = getrlimit(Resource::Nofile).current.expect("there is one").to_string();
        let text = advice(Path::new("/x"), &Errno::MFILE.into()).expect("it is known");
        assert!(text.contains(&format!("limit of {limit} open files")), "{text}");
    }

    #[test]
    fn the_advice_names_the_owner_of_a_forbidden_path() {
        let folder = std::env::temp_dir().join(format!("ottla-advice-{}", std::process::id()));
        fs::create_dir_all(&folder).expect("it can be made");
        fs::set_permissions(&folder, fs::Permissions::from_mode(0o700)).expect("it is ours");
        let file = folder.join("a/b");
        let me = geteuid().as_raw();
        let mine = advice(&file, &Errno::ACCESS.into()).expect("it is known");
        assert!(mine.starts_with(&format!("this process runs as user {me}, who")), "{mine}");
        fs::remove_dir_all(&folder).expect("it is ours");
        // This process may not be allowed to read the files of others; the root folder's owner can
        // always be read.
        let root = fs::metadata("/").expect("it is there").uid();
        if me != root {
            let text = advice(Path::new("/no/such"), &Errno::ACCESS.into()).expect("it is known");
            assert!(text.starts_with(&format!("/ belongs to user {root}, but this")), "{text}");
        }
    }

    #[test]
    fn an_error_without_errno_gets_no_advice() {
        assert_eq!(advice(Path::new("/x"), &io::ErrorKind::InvalidData.into()), None);
    }
}
