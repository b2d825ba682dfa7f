//! The `ottla` command that does the same as a change in the console. A shell takes each text in it as one word.

use std::fmt::{self, Display, Formatter};

#[derive(Debug, Clone)]
#[must_use]
pub struct ShellCommand {
    /// The command that feeds this one, with its pipe.
    input: String,
    words: &'static str,
    arguments: Vec<String>,
    options: Vec<String>,
}

impl ShellCommand {
    /// `words` follow `ottla`: `topic create`.
    pub fn ottla(words: &'static str) -> ShellCommand {
        ShellCommand { input: String::new(), words, arguments: Vec::new(), options: Vec::new() }
    }

    pub fn arg(mut self, text: impl Display) -> ShellCommand {
        self.arguments.push(text.to_string());
        self
    }

    pub fn flag(mut self, name: &'static str) -> ShellCommand {
        self.options.push(name.to_owned());
        self
    }

    pub fn option(mut self, name: &'static str, value: impl Display) -> ShellCommand {
        let value = value.to_string();
        let separator = if value.starts_with('-') { '=' } else { ' ' };
        self.options.push(format!("{name}{separator}{}", quoted(&value)));
        self
    }

    /// `--name=value`, for an option whose value may be left out.
    pub fn joined(mut self, name: &'static str, value: &str) -> ShellCommand {
        self.options.push(format!("{name}={}", quoted(value)));
        self
    }

    /// The option once for each value, so not at all for `None`.
    pub fn options(
        self,
        name: &'static str,
        values: impl IntoIterator<Item: Display>,
    ) -> ShellCommand {
        values.into_iter().fold(self, |command, value| command.option(name, value))
    }

    /// Gives the command these lines as its standard input.
    pub fn reading(self, lines: impl IntoIterator<Item: AsRef<str>>) -> ShellCommand {
        let lines: Vec<String> = lines.into_iter().map(|line| quoted(line.as_ref())).collect();
        ShellCommand { input: format!("printf '%s\\n' {} | ", lines.join(" ")), ..self }
    }
}

impl Display for ShellCommand {
    fn fmt(&self, out: &mut Formatter<'_>) -> fmt::Result {
        let arguments: Vec<String> = self.arguments.iter().map(|text| quoted(text)).collect();
        let words = match self.arguments.iter().any(|text| text.starts_with('-')) {
            true => [&self.options[..], &["--".to_owned()], &arguments].concat(),
            false => [&arguments[..], &self.options].concat(),
        };
        write!(out, "{}ottla {}", self.input, self.words)?;
        words.iter().try_for_each(|word| write!(out, " {word}"))
    }
}

/// Control characters are written as escapes: a terminal would obey them when the command is pasted.
fn quoted(text: &str) -> String {
    let is_plain = |one: char| one.is_ascii_alphanumeric() || "-_.,:/@+=".contains(one);
    if !text.is_empty() && !text.starts_with('=') && text.chars().all(is_plain) {
        return text.to_owned();
    }
    if !text.contains(char::is_control) {
        return format!("'{}'", text.replace('\'', r"'\''"));
    }
    let escape = |one: char| match one {
        '\'' | '\\' => format!("\\{one}"),
        _ if one.is_control() => {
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
        assert_eq!(command("a'\n\u{1b}"), r"ottla group delete $'a\'\x0a\x1b' --shift=-1");
        assert_eq!(command("--all"), "ottla group delete --shift=-1 -- --all");
    }
}
