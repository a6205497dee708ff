//! ACL roles.

use super::{
    Grants, InvalidObject, digest::ContentHash, grants::Holder, name::is_role, place::object,
};
use crate::Str;

object! {
    /// A named set of policies and identities that tokens can link to.
    pub struct Role {
        #[serde(rename = "ID")]
        pub id: Str,
        /// Unique within the namespace.
        pub name: Str,
        #[serde(default)]
        pub description: Str,
        #[serde(flatten)]
        pub grants: Grants,
        /// Content hash.
        #[serde(default)]
        pub hash: ContentHash,
    }
}

impl Role {
    /// Validates everything except the links, and merges duplicate grants.
    pub fn normalised(mut self) -> Result<Self, InvalidObject> {
        if self.name.is_empty() {
            return InvalidObject::because("Invalid Role: no Name is set");
        }
        if !is_role(&self.name) {
            return InvalidObject::because(
                "Invalid Role: invalid Name. Only alphanumeric characters, '-' and '_' are allowed",
            );
        }
        self.grants.check_namespace(&self.namespace)?;
        self.grants = std::mem::take(&mut self.grants).normalised(Holder::Role)?;
        Ok(self)
    }

    /// Recomputes the content hash.
    #[must_use]
    pub fn sealed(mut self) -> Self {
        let texts = [&*self.name, &*self.description].into_iter();
        self.hash = ContentHash::of(texts.chain(self.grants.texts()));
        self
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::{Tenancy, acl::Link};

    #[test]
    fn grants_are_flattened_in_json_and_msgpack() {
        let mut role = Role { name: "r1".into(), ..Role::new(&Tenancy::default()) };
        role.grants.policies = vec![Link { id: "1".into(), name: "p1".into() }];
        let role = role.normalised().unwrap().sealed();
        let printed = serde_json::to_value(&role).unwrap();
        assert_eq!(printed["Policies"], json!([{"ID": "1", "Name": "p1"}]));
        assert_eq!((printed.get("NodeIdentities"), printed.get("Namespace")), (None, None));
        let bytes = rmp_serde::to_vec_named(&role).unwrap();
        assert_eq!(rmp_serde::from_slice::<Role>(&bytes).unwrap(), role);
    }

    #[test]
    fn rejects_invalid_names() {
        let refused = |name: &str| {
            let role = Role { name: name.into(), ..Role::new(&Tenancy::default()) };
            role.normalised().unwrap_err().to_string()
        };
        assert_eq!(refused(""), "Invalid Role: no Name is set");
        assert!(refused("a b").starts_with("Invalid Role: invalid Name."));
    }
}
