//! Names of subjects and their contexts.

use std::fmt;
use std::sync::Arc;

use super::error::{RegistryCode, RegistryError};

/// A subject, as `name` in the default context and as `:.context:name` in another. With an empty name it stands for
/// its context.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Subject(Arc<str>);

/// Limit for the name of a new subject, with its context.
pub const SUBJECT_BYTES_MAX: usize = 4096;
pub(super) const DEFAULT_CONTEXT: &str = ".";

impl Subject {
    /// Reads a name as clients write it. `:.context` and `:.:name` are other spellings of `:.context:` and `name`.
    pub fn new(text: &str) -> Subject {
        match text.strip_prefix(':').filter(|rest| rest.starts_with('.')) {
            None => Subject(text.into()),
            Some(rest) => {
                let (context, name) = rest.split_once(':').unwrap_or((rest, ""));
                Subject::in_context(context, name)
            }
        }
    }

    /// The subject `name` of a context, which is given with or without its dot.
    pub fn in_context(context: &str, name: &str) -> Subject {
        match context.trim_matches(':') {
            "" | DEFAULT_CONTEXT => Subject(name.into()),
            context => {
                let context = context.strip_prefix('.').unwrap_or(context);
                Subject(format!(":.{context}:{name}").into())
            }
        }
    }

    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// The context, with its dot.
    pub fn context(&self) -> &str {
        self.parts().0
    }

    /// The name without the context.
    pub fn name(&self) -> &str {
        self.parts().1
    }

    /// Resolves a subject name that a schema of this subject refers to. The result is in the same context, unless `text` names
    /// another.
    pub fn beside(&self, text: &str) -> Subject {
        if text.starts_with(":.") {
            Subject::new(text)
        } else {
            Subject::in_context(self.context(), text)
        }
    }

    /// The topic whose ACLs hold for this subject: its name without `-key` or `-value`.
    pub fn topic(&self) -> &str {
        let name = self.name();
        name.strip_suffix("-value").or_else(|| name.strip_suffix("-key")).unwrap_or(name)
    }

    /// Whether the name begins with `prefix`, in the context of the prefix. `:*:` stands for all contexts.
    pub fn has_prefix(&self, prefix: &str) -> bool {
        match prefix.strip_prefix(":*:") {
            Some(prefix) => self.name().starts_with(prefix),
            None => {
                let start = Subject::new(prefix);
                self.context() == start.context() && self.name().starts_with(start.name())
            }
        }
    }

    /// Whether this is `other`, or the context of `other`.
    pub(super) fn covers(&self, other: &Subject) -> bool {
        self == other || self.name().is_empty() && self.context() == other.context()
    }

    /// Checks a name before it is first stored.
    pub(super) fn check(&self) -> Result<(), RegistryError> {
        let fault = if self.0.len() > SUBJECT_BYTES_MAX {
            format!("it has more than {SUBJECT_BYTES_MAX} bytes")
        } else if self.0.chars().any(char::is_control) {
            "it has a control character".to_owned()
        } else if matches!(self.name(), "*" | "__GLOBAL" | "__EMPTY")
            || self.0.starts_with(":*:")
            || self.name().starts_with(":.")
            // Such a name would be parsed as another subject when its records are replayed.
            || Subject::new(&self.0) != *self
        {
            "this name is reserved".to_owned()
        } else {
            return Ok(());
        };
        Err(RegistryCode::InvalidSubject.because(format!("The subject is not valid: {fault}.")))
    }

    fn parts(&self) -> (&str, &str) {
        let qualified = self.0.strip_prefix(':').filter(|rest| rest.starts_with('.'));
        qualified.and_then(|rest| rest.split_once(':')).unwrap_or((DEFAULT_CONTEXT, &self.0))
    }
}

impl fmt::Display for Subject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}
