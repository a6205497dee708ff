//! The "More" menu with the actions for a table row.

use askama::{Template, filters::HtmlSafe};

/// A popover menu that works without JavaScript.
#[derive(Clone, Debug, Template)]
#[template(path = "menu.html")]
pub(super) struct Menu {
    /// HTML `id` of the element that names the row's object.
    about: String,
    items: Vec<Item>,
    lacking: Option<String>,
}

impl HtmlSafe for Menu {}

#[derive(Clone, Debug)]
struct Item {
    text: &'static str,
    to: String,
    opens_dialog: bool,
    /// `true` for a delete action, which is set apart from the others.
    is_last: bool,
    /// The required permission, if the user lacks it.
    lacking: Option<String>,
}

impl Menu {
    pub(super) const fn new(about: String) -> Self {
        Self { about, items: Vec::new(), lacking: None }
    }

    /// Disables the write actions added afterwards if a permission is missing.
    pub(super) fn needing(self, lacking: Option<String>) -> Self {
        Self { lacking, ..self }
    }

    /// Adds a link to a read-only view.
    pub(super) fn link(mut self, text: &'static str, to: String) -> Self {
        self.items.push(Item { text, to, opens_dialog: false, is_last: false, lacking: None });
        self
    }

    /// Adds a link to an edit form.
    pub(super) fn change(self, text: &'static str, to: String) -> Self {
        self.item(text, to, false, false)
    }

    pub(super) fn dialog(self, text: &'static str, to: String) -> Self {
        self.item(text, to, true, false)
    }

    pub(super) fn delete(self, to: String) -> Self {
        self.item("Delete", to, true, true)
    }

    fn item(mut self, text: &'static str, to: String, opens_dialog: bool, is_last: bool) -> Self {
        let lacking = self.lacking.clone();
        self.items.push(Item { text, to, opens_dialog, is_last, lacking });
        self
    }
}
