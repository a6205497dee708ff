//! ACL roles.

use super::{
    Grants, InvalidObject, digest::ContentHash, grants::GrantOwner, name::is_valid_role_name,
    object_macro::object,
};
use crate::Str;

object! {
    /// A named set of policies and identities that tokens can link to.
    pub struct Role {
        #[serde(rename = "ID")]
        pub id: Str,
        /// Name of the role, unique within its namespace.
        pub name: Str,
        #[serde(default)]
        pub description: Str,
        #[serde(flatten)]
        pub grants: Grants,
        #[serde(default)]
        pub hash: ContentHash,
    }
}

impl Role {
    /// Validates the role and merges duplicate grants. Does not check that the referenced policies
    /// exist.
    pub fn normalized(mut self) -> Result<Self, InvalidObject> {
        if self.name.is_empty() {
            return InvalidObject::err("Invalid Role: no Name is set");
        }
        if !is_valid_role_name(&self.name) {
            return InvalidObject::err(
                "Invalid Role: invalid Name. Only alphanumeric characters, '-' and '_' are allowed",
            );
        }
        self.grants.check_namespace(&self.namespace)?;
        self.grants = std::mem::take(&mut self.grants).normalized(GrantOwner::Role)?;
        Ok(self)
    }

    /// Returns the role with its content hash recomputed.
    #[must_use]
    pub fn with_hash(mut self) -> Self {
        let inputs = [&*self.name, &*self.description].into_iter();
        self.hash = ContentHash::compute(inputs.chain(self.grants.hash_inputs()));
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
        let role = role.normalized().unwrap().with_hash();
        let serialized = serde_json::to_value(&role).unwrap();
        assert_eq!(serialized["Policies"], json!([{"ID": "1", "Name": "p1"}]));
        assert_eq!((serialized.get("NodeIdentities"), serialized.get("Namespace")), (None, None));
        let bytes = rmp_serde::to_vec_named(&role).unwrap();
        assert_eq!(rmp_serde::from_slice::<Role>(&bytes).unwrap(), role);
    }

    #[test]
    fn rejects_invalid_names() {
        let error = |name: &str| {
            let role = Role { name: name.into(), ..Role::new(&Tenancy::default()) };
            role.normalized().unwrap_err().to_string()
        };
        assert_eq!(error(""), "Invalid Role: no Name is set");
        assert!(error("a b").starts_with("Invalid Role: invalid Name."));
    }
}
