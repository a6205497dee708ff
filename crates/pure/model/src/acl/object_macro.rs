//! Macros that add tenancy fields and methods to ACL objects. Every ACL object belongs to a
//! namespace.

use super::Token;

/// Declares an ACL object, adding the tenancy and Raft index fields common to all kinds.
macro_rules! object {
    (
        $(#[$about:meta])*
        pub struct $name:ident {$(
            $(#[$doc:meta])*
            pub $field:ident: $type:ty,
        )*}
    ) => {
        $(#[$about])*
        #[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
        #[serde(rename_all = "PascalCase")]
        pub struct $name {
            $(
                $(#[$doc])*
                pub $field: $type,
            )*
            #[serde(
                default = "crate::tenancy::default_name",
                skip_serializing_if = "crate::shape::is_default_name"
            )]
            pub partition: $crate::Str,
            #[serde(
                default = "crate::tenancy::default_name",
                skip_serializing_if = "crate::shape::is_default_name"
            )]
            pub namespace: $crate::Str,
            /// Raft index at creation.
            #[serde(default)]
            pub create_index: u64,
            /// Raft index of the last modification.
            #[serde(default)]
            pub modify_index: u64,
        }

        impl $name {
            /// Creates an empty object in the given partition and namespace.
            pub fn new(place: &$crate::Tenancy) -> Self {
                Self {
                    $($field: Default::default(),)*
                    partition: place.partition.clone(),
                    namespace: place.namespace.clone(),
                    create_index: 0,
                    modify_index: 0,
                }
            }
        }

        $crate::acl::object_macro::tenancy_methods!($name);
    };
}

macro_rules! tenancy_methods {
    ($object:ty) => {
        impl $object {
            /// Returns the partition and namespace.
            pub fn tenancy(&self) -> $crate::Tenancy {
                let (partition, namespace) = (self.partition.clone(), self.namespace.clone());
                $crate::Tenancy { partition, namespace }
            }

            /// Sets the partition and namespace.
            #[must_use]
            pub fn with_tenancy(self, tenancy: &$crate::Tenancy) -> Self {
                let $crate::Tenancy { partition, namespace } = tenancy.clone();
                Self { partition, namespace, ..self }
            }
        }
    };
}

pub(super) use {object, tenancy_methods};

tenancy_methods!(Token);
