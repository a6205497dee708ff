//! The location of a value, which is formatted only if something reports it.

/// The last step of a path, with a reference to the steps before it.
#[derive(Clone, Copy, Debug)]
pub(super) enum Path<'p> {
    Root(&'p str),
    Key(&'p Self, &'p str),
    Index(&'p Self, usize),
}

impl Path<'_> {
    /// Returns a text such as `Services[0].Name`.
    pub(super) fn format(&self) -> String {
        match *self {
            Self::Root(path) => path.to_owned(),
            Self::Key(parent, key) => {
                let parent = parent.format();
                if parent.is_empty() { key.to_owned() } else { [&parent, ".", key].concat() }
            }
            Self::Index(parent, index) => format!("{}[{index}]", parent.format()),
        }
    }
}
