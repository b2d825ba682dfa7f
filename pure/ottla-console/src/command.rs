//! Builds the `ottla` command line that has the same effect as a change in the console. Each argument is quoted, so that a shell
//! reads it as one word.

use std::fmt::{self, Display, Formatter};

use crate::payload::is_invisible;

const SHOWN_BYTES_MAX: usize = 64 << 10;

#[derive(Debug, Clone, Default)]
#[must_use]
pub struct ShellCommand {
    /// A shell command whose output is piped into this one, including the `|`.
    input: String,
    words: &'static str,
    arguments: Vec<String>,
    options: Vec<String>,
    has_zero_byte: bool,
}

impl ShellCommand {
    /// Starts a command. `words` is the subcommand that follows `ottla`, such as `topic create`.
    pub fn ottla(words: &'static str) -> ShellCommand {
        ShellCommand { words, ..ShellCommand::default() }
    }

    pub fn arg(mut self, text: impl Display) -> ShellCommand {
        let text = text.to_string();
        self.has_zero_byte |= text.contains('\0');
        self.arguments.push(text);
        self
    }

    pub fn flag(mut self, name: &'static str) -> ShellCommand {
        self.options.push(name.to_owned());
        self
    }

    pub fn option(mut self, name: &'static str, value: impl Display) -> ShellCommand {
        let value = value.to_string();
        let separator = if value.starts_with('-') { '=' } else { ' ' };
        self.has_zero_byte |= value.contains('\0');
        self.options.push(format!("{name}{separator}{}", quoted(&value)));
        self
    }

    /// Adds an option in the form `--name=value`, which is needed for an option whose value may be left out.
    pub fn joined(mut self, name: &'static str, value: &str) -> ShellCommand {
        self.has_zero_byte |= value.contains('\0');
        self.options.push(format!("{name}={}", quoted(value)));
        self
    }

    /// Adds the option once for each value, and not at all for `None`.
    pub fn options(
        self,
        name: &'static str,
        values: impl IntoIterator<Item: Display>,
    ) -> ShellCommand {
        values.into_iter().fold(self, |command, value| command.option(name, value))
    }

    /// Pipes a file of the current directory into the command's standard input.
    pub fn reading_file(mut self, name: &str) -> ShellCommand {
        self.has_zero_byte |= name.contains('\0');
        let folder = if name.starts_with('-') { "./" } else { "" };
        ShellCommand { input: format!("cat {folder}{} | ", quoted(name)), ..self }
    }

    /// Gives the command these lines as its standard input.
    pub fn reading(mut self, lines: impl IntoIterator<Item: AsRef<str>>) -> ShellCommand {
        let lines =
            lines.into_iter().inspect(|line| self.has_zero_byte |= line.as_ref().contains('\0'));
        let lines: Vec<String> = lines.map(|line| quoted(line.as_ref())).collect();
        ShellCommand { input: format!("printf '%s\\n' {} | ", lines.join(" ")), ..self }
    }
}

/// A command that cannot be shown is replaced by a shell comment. The comment must contain no user input, because interactive zsh
/// does not recognise comments and would run it.
impl Display for ShellCommand {
    fn fmt(&self, out: &mut Formatter<'_>) -> fmt::Result {
        // A shell would cut the argument at the zero byte, so the command would act on a different name.
        if self.has_zero_byte {
            return write!(out, "# ottla {} cannot take a zero byte from a shell", self.words);
        }
        let arguments: Vec<String> = self.arguments.iter().map(|text| quoted(text)).collect();
        let words = match self.arguments.iter().any(|text| text.starts_with('-')) {
            true => [&self.options[..], &["--".to_owned()], &arguments].concat(),
            false => [&arguments[..], &self.options].concat(),
        };
        if self.input.len() + words.iter().map(String::len).sum::<usize>() > SHOWN_BYTES_MAX {
            return write!(out, "# this call of ottla {} is too long to show", self.words);
        }
        write!(out, "{}ottla {}", self.input, self.words)?;
        words.iter().try_for_each(|word| write!(out, " {word}"))
    }
}

/// Quotes a text as one shell word. Invisible characters are written as `$'…'` escapes, because a terminal would act on them when
/// the command is pasted. In that form a quote is `\x27` and not `\'`, so that a shell without `$'…'` ends the word at the same
/// place.
fn quoted(text: &str) -> String {
    let is_plain = |one: char| one.is_ascii_alphanumeric() || "-_.,:/@+=".contains(one);
    if !text.is_empty() && !text.starts_with('=') && text.chars().all(is_plain) {
        return text.to_owned();
    }
    if !text.contains(is_invisible) {
        return format!("'{}'", text.replace('\'', r"'\''"));
    }
    let escape = |one: char| match one {
        _ if matches!(one, '\'' | '\\') || is_invisible(one) => {
            one.to_string().bytes().map(|byte| format!("\\x{byte:02x}")).collect()
        }
        _ => one.to_string(),
    };
    format!("$'{}'", text.chars().map(escape).collect::<String>())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_text_stays_one_word() {
        let command = |name: &str| {
            ShellCommand::ottla("group delete").arg(name).option("--shift", -1).to_string()
        };
        assert_eq!(command("a.b"), "ottla group delete a.b --shift=-1");
        assert_eq!(command("it's $(x)"), r"ottla group delete 'it'\''s $(x)' --shift=-1");
        assert_eq!(command("a'\n\u{1b}"), r"ottla group delete $'a\x27\x0a\x1b' --shift=-1");
        assert_eq!(command("\u{202e}\\"), r"ottla group delete $'\xe2\x80\xae\x5c' --shift=-1");
        assert_eq!(command("--all"), "ottla group delete --shift=-1 -- --all");
    }

    #[test]
    fn a_command_that_cannot_be_shown_has_no_text_of_a_user() {
        for text in ["x".repeat(SHOWN_BYTES_MAX) + ";reboot", "reboot\0x".to_owned()] {
            let command = || ShellCommand::ottla("produce");
            for command in [
                command().arg(&text),
                command().option("--key", &text),
                command().joined("--schema", &text),
                command().reading([&text]),
            ] {
                let shown = command.to_string();
                assert!(shown.starts_with("# ") && !shown.contains("reboot"));
            }
        }
    }
}
