//! Changes to the cluster take two steps. A handler reads a form and plans the change. Then `frame` shows the plan as a preview, or
//! carries it out.

use std::collections::BTreeMap;
use std::pin::Pin;
use std::str::FromStr;

use ottla_console::command::ShellCommand;
use ottla_console::name::DisplayName;
use ottla_http::error::{HttpError, HttpResult};
use serde::{Deserialize, Serialize};

/// The fields of a form.
#[derive(Debug, Default, Deserialize)]
pub(super) struct ActionForm(BTreeMap<String, String>);

impl ActionForm {
    /// Returns a field exactly as it was typed, or an empty text if the form lacks the field.
    pub(super) fn text(&self, name: &str) -> &str {
        self.0.get(name).map_or("", String::as_str)
    }

    /// Returns a field without the spaces around it. Fails if it is empty.
    pub(super) fn required(&self, name: &str) -> HttpResult<&str> {
        let text = Some(self.text(name).trim()).filter(|text| !text.is_empty());
        text.ok_or_else(|| HttpError::new(422, format!("fill in the {}", name.replace('_', " "))))
    }

    /// `None` if the field is empty.
    pub(super) fn number<T: FromStr>(&self, name: &str) -> HttpResult<Option<T>> {
        let text = self.text(name).trim();
        let wrong = |_| {
            HttpError::new(
                422,
                format!("{text:?} is not a number for the {}", name.replace('_', " ")),
            )
        };
        (!text.is_empty()).then(|| text.parse().map_err(wrong)).transpose()
    }

    /// A name from [`DisplayName::field`].
    pub(super) fn name(&self, name: &str) -> DisplayName {
        DisplayName::from_field(self.text(name))
    }

    pub(super) fn is_checked(&self, name: &str) -> bool {
        !matches!(self.text(name), "" | "false")
    }
}

/// A planned change. It can be previewed, and is applied when the user submits the form.
pub(super) struct ConsoleChange {
    command: ShellCommand,
    preview: Option<String>,
    confirmation: Option<String>,
    work: Pin<Box<dyn Future<Output = HttpResult<ChangeDone>> + Send>>,
}

#[derive(Default, Serialize)]
pub(super) struct ChangeDone {
    message: String,
    /// The page that the browser opens next.
    location: Option<String>,
}

#[derive(Serialize)]
pub(super) struct ChangeAnswer {
    command: String,
    preview: Option<String>,
    #[serde(flatten)]
    done: Option<ChangeDone>,
}

impl ConsoleChange {
    /// `work` runs only when the user sends the form.
    pub(super) fn new(
        command: ShellCommand,
        work: impl Future<Output = HttpResult<ChangeDone>> + Send + 'static,
    ) -> ConsoleChange {
        ConsoleChange { command, preview: None, confirmation: None, work: Box::pin(work) }
    }

    /// A template that the dialog shows while the user types.
    pub(super) fn with_preview(self, preview: &impl askama::Template) -> HttpResult<ConsoleChange> {
        Ok(ConsoleChange { preview: Some(preview.render().map_err(render_error)?), ..self })
    }

    /// The user must type this name into the field `confirm`.
    pub(super) fn confirmed_by(self, name: &str) -> ConsoleChange {
        ConsoleChange { confirmation: Some(name.to_owned()), ..self }
    }

    pub(super) fn show(self) -> ChangeAnswer {
        ChangeAnswer { command: self.command.to_string(), preview: self.preview, done: None }
    }

    /// Applies the change. `typed` is the text of the field `confirm`, which must match if the change needs a confirmation.
    pub(super) async fn make(self, typed: &str) -> HttpResult<ChangeAnswer> {
        // Ignore control characters in the comparison, because the user cannot type them into a one-line field.
        let typeable = |text: &str| text.replace(char::is_control, "");
        if self.confirmation.is_some_and(|name| typeable(&name) != typeable(typed)) {
            return Err(HttpError::new(422, "type the exact name to confirm"));
        }
        Ok(ChangeAnswer {
            command: self.command.to_string(),
            preview: None,
            done: Some(self.work.await?),
        })
    }
}

impl ChangeDone {
    pub(super) fn new(message: impl Into<String>) -> ChangeDone {
        ChangeDone { message: message.into(), location: None }
    }

    pub(super) fn go_to(self, path: impl Into<String>) -> ChangeDone {
        ChangeDone { location: Some(path.into()), ..self }
    }
}

pub(super) fn render_error(error: askama::Error) -> HttpError {
    HttpError::new(500, format!("cannot write the page: {error}"))
}
