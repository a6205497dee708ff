//! Macros that generate a config entry struct, its serialization and its decoder from one
//! declaration per field.
//!
//! A field declared with `unless "is_zero"` is omitted from the JSON while it is unset. Other
//! fields are always serialized. An empty `Nullable` list or map is serialized as it was written,
//! either as `null` or as an empty collection.

use std::collections::BTreeMap;

use syntax::{decoder::Fields, duration::GoDuration};

use super::reading::read_optional_number;
use crate::{Nullable, PeerName, Protocol, ServiceName, Str, catalog::MeshGatewayConfig};

/// A field type that can be decoded from the key `name`.
pub(super) trait Setting {
    fn read(fields: &mut Fields<'_, '_>, name: &'static str) -> Self;
}

/// A nested object within a config entry.
pub(super) trait Part: Default {
    fn parts(fields: &mut Fields<'_, '_>) -> Self;
}

macro_rules! read_with {
    ($($type:ty: $read:expr,)*) => {$(
        impl Setting for $type {
            fn read(fields: &mut Fields<'_, '_>, name: &'static str) -> Self {
                $read(fields, name)
            }
        }
    )*};
}

read_with! {
    Str: Fields::text,
    ServiceName: |fields: &mut Fields<'_, '_>, name| fields.text(name).into(),
    PeerName: |fields: &mut Fields<'_, '_>, name| fields.text(name).into(),
    Protocol: |fields: &mut Fields<'_, '_>, name| fields.text(name).into(),
    Vec<Str>: Fields::strings,
    BTreeMap<Str, Str>: Fields::string_map,
    u32: Fields::number,
    u64: Fields::number,
    Option<u32>: read_optional_number,
    Option<i64>: read_optional_number,
    Option<GoDuration>: Fields::duration,
    MeshGatewayConfig: |fields, _| MeshGatewayConfig::read_from_parent(fields),
    i64: Fields::number,
    Vec<u32>: Fields::numbers,
    bool: |fields: &mut Fields<'_, '_>, name| fields.flag(name).unwrap_or_default(),
    GoDuration: |fields: &mut Fields<'_, '_>, name| fields.duration(name).unwrap_or_default(),
}

impl<T: Part> Setting for Option<T> {
    fn read(fields: &mut Fields<'_, '_>, name: &'static str) -> Self {
        fields.nested(name, T::parts)
    }
}

impl<T: Part> Setting for Vec<T> {
    fn read(fields: &mut Fields<'_, '_>, name: &'static str) -> Self {
        fields.objects(name, T::parts)
    }
}

impl<C: Setting + Default + PartialEq> Setting for Nullable<C> {
    fn read(fields: &mut Fields<'_, '_>, name: &'static str) -> Self {
        Self::read(fields, name, C::read)
    }
}

/// Declares structs for the nested objects of config entries.
macro_rules! settings {
    ($(
        $(#[$about:meta])*
        pub struct $name:ident {$(
            $(#[$doc:meta])*
            $field:ident: $type:ty as $key:literal $(unless $absent:literal)?,
        )*}
    )*) => {$(
        $(#[$about])*
        #[derive(Clone, Debug, PartialEq, Eq, Default, serde::Serialize, serde::Deserialize)]
        #[serde(default)]
        pub struct $name {$(
            $(#[$doc])*
            #[serde(rename = $key $(, skip_serializing_if = $absent)?)]
            pub $field: $type,
        )*}

        impl $crate::config_entry::settings::Part for $name {
            fn parts(fields: &mut syntax::decoder::Fields<'_, '_>) -> Self {
                // Avoids an unused variable warning for structs without fields.
                let _ = &fields;
                Self {$(
                    $field: $crate::config_entry::settings::Setting::read(fields, $key),
                )*}
            }
        }

        impl $crate::config_entry::settings::Setting for $name {
            fn read(fields: &mut syntax::decoder::Fields<'_, '_>, name: &'static str) -> Self {
                let read = <Self as $crate::config_entry::settings::Part>::parts;
                fields.nested(name, read).unwrap_or_default()
            }
        }
    )*};
}

/// Declares a config entry kind, adding the fields common to all kinds.
macro_rules! entry {
    (
        $(#[$about:meta])*
        pub struct $name:ident {$(
            $(#[$doc:meta])*
            $field:ident: $type:ty as $key:literal $(unless $absent:literal)?,
        )*}
    ) => {
        $(#[$about])*
        #[derive(Clone, Debug, PartialEq, Eq, Default, serde::Serialize, serde::Deserialize)]
        #[serde(rename_all = "PascalCase", default)]
        pub struct $name {
            /// Name of the entry, unique within its kind and namespace.
            pub name: $crate::Str,
            $(
                $(#[$doc])*
                #[serde(rename = $key $(, skip_serializing_if = $absent)?)]
                pub $field: $type,
            )*
            #[serde(skip_serializing_if = "std::collections::BTreeMap::is_empty")]
            pub meta: std::collections::BTreeMap<$crate::Str, $crate::Str>,
            #[serde(flatten)]
            pub tenancy: $crate::config_entry::EntryTenancy,
            /// Raft index at creation.
            pub create_index: u64,
            /// Raft index of the last modification.
            pub modify_index: u64,
        }

        impl $name {
            pub(super) fn read(
                fields: &mut syntax::decoder::Fields<'_, '_>,
                _: &mut Vec<syntax::decoder::Problem>,
            ) -> Self {
                Self {
                    name: fields.text("Name"),
                    $($field: $crate::config_entry::settings::Setting::read(fields, $key),)*
                    meta: $crate::config_entry::read_meta(fields),
                    tenancy: $crate::config_entry::EntryTenancy::read(fields),
                    create_index: 0,
                    modify_index: 0,
                }
            }
        }
    };
}

pub(super) use {entry, settings};
