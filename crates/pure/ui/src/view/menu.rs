//! The "More" menu with the actions for a table row.

use askama::{Template, filters::HtmlSafe};

/// A popover menu that works without JavaScript.
#[derive(Clone, Debug, Template)]
#[template(path = "menu.html")]
pub(super) struct Menu {
    /// HTML `id` of the element that labels the menu with the name of the row's object.
    label_id: String,
    items: Vec<MenuItem>,
    missing_permission: Option<String>,
}

impl HtmlSafe for Menu {}

#[derive(Clone, Debug)]
struct MenuItem {
    text: &'static str,
    href: String,
    opens_dialog: bool,
    /// `true` for a delete action, which is displayed apart from the other menu items.
    is_destructive: bool,
    /// The required permission, if the user lacks it.
    missing_permission: Option<String>,
}

impl Menu {
    pub(super) const fn new(label_id: String) -> Self {
        Self { label_id, items: Vec::new(), missing_permission: None }
    }

    /// Sets the permission that the user lacks, if any. Write actions added after this call are
    /// disabled if a permission is missing.
    pub(super) fn with_missing_permission(self, missing_permission: Option<String>) -> Self {
        Self { missing_permission, ..self }
    }

    /// Adds a link to a read-only view.
    pub(super) fn with_link(mut self, text: &'static str, href: String) -> Self {
        self.items.push(MenuItem {
            text,
            href,
            opens_dialog: false,
            is_destructive: false,
            missing_permission: None,
        });
        self
    }

    /// Adds a link to an edit form.
    pub(super) fn with_edit_link(self, text: &'static str, href: String) -> Self {
        self.item(text, href, false, false)
    }

    pub(super) fn with_dialog(self, text: &'static str, href: String) -> Self {
        self.item(text, href, true, false)
    }

    pub(super) fn with_delete(self, href: String) -> Self {
        self.item("Delete", href, true, true)
    }

    fn item(
        mut self,
        text: &'static str,
        href: String,
        opens_dialog: bool,
        is_destructive: bool,
    ) -> Self {
        let missing_permission = self.missing_permission.clone();
        self.items.push(MenuItem { text, href, opens_dialog, is_destructive, missing_permission });
        self
    }
}
